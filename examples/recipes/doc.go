// Package recipes collects code to copy into your application. It is a separate module, so the
// library does not depend on anything that the recipes import.
package recipes

// Package diagnose tells the on-call engineer whether locking works, and what to do if not.
//
// It is pure: Diagnose turns the Facts collected by package backend into an Overview with findings
// and a headline. Package dashboard serves Overview and KeyPage as JSON, so fields may be added but
// never renamed or removed. verdict.go determines the status color.
package diagnose

// Package external groups the tests that need the libraries or the servers of other projects. They
// are a module of their own, so that the library depends on none of these.
//
//   - sqltest and storetest check fences on real servers, which .ci/databases starts.
//   - deploytest decodes the example manifests into their real types.
//   - routertest mounts the dashboard in chi, gin and echo.
//   - snippets compiles and runs the code of docs/jobs.md, docs/locks.md and its README.
//   - lockrecipes runs the code of its README with tusd, goose and certmagic.
//   - switching runs the code of docs/migrating.md with redsync and Redis.
//   - recipes checks that its README shows the code of its subdirectories.
//
// The subdirectories of recipes need large SDKs, and two need generated code. Only "make recipes"
// builds them. Therefore name the packages as ./*/ and not as ./..., and run "make recipes" before
// "go mod tidy".
package external

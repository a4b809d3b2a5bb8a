// Package external groups the tests that need third-party libraries or servers. It is a separate
// module, so the library depends on none of them.
//
//   - sqltest and storetest check fencing tokens on real servers, which .ci/databases starts.
//   - deploytest decodes the example manifests into their real types.
//   - routertest mounts the dashboard in chi, gin and echo.
//   - snippets runs the code shown in the README and the manual.
//   - switching runs the code in docs/migrating.md against redsync and Redis.
package external

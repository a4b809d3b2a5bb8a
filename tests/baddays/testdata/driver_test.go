// The library's module must not require a database driver. So only "make baddays WITNESS=postgres"
// adds this file to the package, with overlay.json, and builds it in the module tests/external.

package baddays

import _ "github.com/jackc/pgx/v5/stdlib"

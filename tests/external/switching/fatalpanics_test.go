package switching

import _ "github.com/godistlock/distlock/internal/harness/fatalpanics"

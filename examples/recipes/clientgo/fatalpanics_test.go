package clientgo

import _ "github.com/godistlock/distlock/internal/harness/fatalpanics"

package snippets

import _ "github.com/godistlock/distlock/internal/harness/fatalpanics"

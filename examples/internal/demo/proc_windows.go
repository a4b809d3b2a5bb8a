package demo

import (
	"os"
	"os/signal"
)

func ignoreSignals() { signal.Ignore(os.Interrupt) }

// columns returns 0, so the demo prints plain lines. Some Windows consoles do not support escape
// codes.
func columns(*os.File) int { return 0 }

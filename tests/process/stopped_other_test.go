//go:build unix && !linux

package process

// awaitStopped returns at once. On this system, waiting could take the exit status from cmd.Wait.
func awaitStopped(int) error { return nil }

package sysrand

import "runtime"

func replayRead(b []byte) { runtime.ReplayRead(b) }

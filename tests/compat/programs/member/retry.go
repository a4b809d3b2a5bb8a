package main

import "github.com/godistlock/distlock"

// The tests leave this file out for a release without RetryAfter.
func init() { retryAfter = distlock.RetryAfter }

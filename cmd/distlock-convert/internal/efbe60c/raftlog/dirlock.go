// Code generated from internal/raftlog/dirlock.go of commit efbe60c. DO NOT EDIT.

package raftlog

import "fmt"

// newerError says that a file has a version from the future.
type newerError struct {
	what           string
	version, known uint64
}

func (e *newerError) Error() string {
	return fmt.Sprintf("%s was written by a newer version of this library (format %d, known is %d): upgrade this process", e.what, e.version, e.known)
}

// Code generated from internal/raftlog/bolt.go of commit efbe60c. DO NOT EDIT.

package raftlog

// The file's buckets and their keys.
var (
	bucketAbout  = []byte("distlock") // what the file is
	bucketLogs   = []byte("logs")     // big-endian index -> sealed entry
	bucketStable = []byte("stable")   // key -> sealed value

	keyVersion = []byte("version")
	keyServer  = []byte("server")

	keyCurrentTerm = []byte("CurrentTerm") // raft.go's name of it
)

const (
	logVersion  = 1
	fillPercent = 0.95 // entries are appended in order: pages may be full
)

// Package witness holds the parts of the witness protocol that know nothing of Raft: the Record,
// the Client that calls the user's code, and the Lease. Package bootstrap has the rules.
package witness

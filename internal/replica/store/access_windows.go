package store

import "io/fs"

// hasFileModes is false: Windows controls access with ACLs, which a new directory inherits from its
// parent.
const hasFileModes = false

func ownerOf(fs.FileInfo) int { return -1 }

package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/godistlock/distlock/internal/wire"
)

// checkNotLegacy returns an error if the identity file or the log in dir was written by v0.0.1. It
// checks both files, because a client has no log, and a voter's identity file may be damaged.
//
// The error names the commit of v1.0.0-rc.8, the last release that has the converter. "go run" with
// that commit would fail, because it also looks up the module's latest version, and there is none.
func checkNotLegacy(dir string) error {
	if !isLegacyIdentity(readHead(dir, identityFile)) && !isLegacyLog(readHead(dir, logFile)) {
		return nil
	}
	return fmt.Errorf("DataDir %q was written by an earlier release of this library, and must be converted: "+
		"keep the directory, stop all processes of the cluster, build the converter with "+
		"\"git clone https://github.com/godistlock/distlock && git -C distlock checkout f28536ae && "+
		"go -C distlock/cmd/distlock-convert build -o ../../../\", and run \"./distlock-convert -out NEW_DIR OLD_DIR...\" "+
		"once, with the directories of all processes; see \"Converting a DataDir\" in docs/earlier-versions.md", dir)
}

// isLegacyIdentity reports whether p starts like a v0.0.1 identity file. That format also has
// version number 1, but it has 11 fields, the seventh of which is a boolean.
func isLegacyIdentity(p []byte) bool {
	fields, ok := bytes.CutPrefix(p, []byte(identityMagic+"\x00\x00\x00\x01"))
	r := wire.NewStrictReader(fields)
	n := r.Array(11)
	_, _, _, _, _, _, _ = r.UUID(), r.Text(wire.MaxGroup), r.Text(wire.MaxName), r.UUID(), r.Bool(), r.UUID(), r.Bool()
	return ok && n == 11 && r.Err() == nil
}

// isLegacyLog reports whether p starts with a bbolt meta page, as a v0.0.1 log does.
func isLegacyLog(p []byte) bool {
	const flagsAt, flagMeta, magicAt, magic = 8, 4, 16, 0xED0CDAED
	return len(p) >= magicAt+4 && binary.NativeEndian.Uint16(p[flagsAt:]) == flagMeta && binary.NativeEndian.Uint32(p[magicAt:]) == magic
}

// readHead returns the first bytes of a regular file. It ignores errors, because the code that
// loads the file reports them.
func readHead(dir, name string) []byte {
	path := filepath.Join(dir, name)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // opening a pipe blocks
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	p, _ := io.ReadAll(io.LimitReader(f, 512))
	return p
}

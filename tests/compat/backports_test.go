package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A backport takes a random crash out of a release. It is only for a crash that the release also
// has among its own processes, and must change nothing that a process sends or stores.
type backport struct{ file, faulty, repaired string }

var backports = map[string][]backport{
	// The pause is 0 if the first contact with a leader makes the process a voter while follow runs.
	"4798e0a": {{"internal/replica/campaign.go", "rand.N(f.pause/2)", "rand.N(f.pause/2+1)"}},
}

// applyBackports changes the files of commit in dir.
func applyBackports(commit, dir string) error {
	for _, b := range backports[commit] {
		source := read(dir, b.file)
		if count := strings.Count(source, b.faulty); count != 1 {
			return fmt.Errorf("%s of %s has %q %d times", b.file, commit, b.faulty, count)
		}
		source = strings.Replace(source, b.faulty, b.repaired, 1)
		if err := os.WriteFile(filepath.Join(dir, b.file), []byte(source), 0o644); err != nil {
			return err
		}
	}
	return nil
}

package manual

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

const root = "../.."

var repository = os.DirFS(root)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n") // Git on Windows may write CRLF
}

// files returns the files of the repository whose paths match pattern, and at least one.
func files(t *testing.T, pattern string) (all []string) {
	t.Helper()
	matches := regexp.MustCompile(pattern).MatchString
	err := fs.WalkDir(repository, ".", func(file string, entry fs.DirEntry, err error) error {
		switch name := path.Base(file); {
		case err != nil:
			return err
		case !entry.IsDir() && matches(file):
			all = append(all, file)
		case entry.IsDir() && (name == ".git" || name == "node_modules" || file == "bin"):
			return fs.SkipDir
		}
		return nil
	})
	if err != nil || len(all) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return all
}

// block is a fenced block of code.
type block struct {
	page     string
	line     int // of the first line of code
	language string
	code     string
}

// split returns the blocks of a page, and its other lines.
func split(page, text string) (blocks []block, prose string) {
	var rest strings.Builder
	var open *block
	var indent string
	for i, line := range strings.SplitAfter(text, "\n") {
		before, language, found := strings.Cut(line, "```")
		switch isFence := found && strings.TrimSpace(before) == ""; {
		case isFence && open == nil:
			open, indent = &block{page: page, line: i + 2, language: strings.TrimSpace(language)}, before
		case isFence:
			blocks, open = append(blocks, *open), nil
		case open != nil:
			open.code += strings.TrimPrefix(line, indent)
		default:
			rest.WriteString(line)
		}
	}
	return blocks, rest.String()
}

func blocksOf(t *testing.T, language string, pages ...string) (all []block) {
	t.Helper()
	for _, page := range pages {
		blocks, _ := split(page, read(t, page))
		for _, b := range blocks {
			if b.language == language {
				all = append(all, b)
			}
		}
	}
	return all
}

func TestSplit(t *testing.T) {
	blocks, prose := split("p.md", "a\n```go\nx\n```\n1. b\n   ```sh\n   # y\n   ```\n")
	if len(blocks) != 2 || blocks[0] != (block{"p.md", 3, "go", "x\n"}) ||
		blocks[1] != (block{"p.md", 7, "sh", "# y\n"}) || prose != "a\n1. b\n" {
		t.Errorf("split() = %+v, %q; want a go block at line 3, an sh block at line 7, and two lines of prose", blocks, prose)
	}
}

package recipes

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
)

func TestPagesShowTheTestedCode(t *testing.T) {
	files, _ := filepath.Glob("*/recipe_test.go")
	if len(files) == 0 {
		t.Fatal("found no recipes")
	}
	goBlock := regexp.MustCompile("(?s)```go\n(.*?)```")
	sections := map[string]string{} // by the heading in lower case, which names the recipe's directory
	for _, section := range strings.Split(unindented(t, "README.md"), "\n## ") {
		title, text, _ := strings.Cut(section, "\n")
		sections[strings.ToLower(title)] = text
	}
	for _, file := range files {
		page := "README.md#" + filepath.Dir(file)
		blocks := goBlock.FindAllStringSubmatch(sections[filepath.Dir(file)], -1)
		if len(blocks) == 0 {
			t.Errorf("%s shows no code", page)
		}
		for _, block := range blocks {
			if !strings.Contains(unindented(t, file), block[1]) {
				t.Errorf("%s shows code that is not in %s:\n%s", page, file, block[1])
			}
		}
	}
}

func unindented(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	proof.Must(t, err)
	return strings.ReplaceAll(string(text), "\t", "")
}

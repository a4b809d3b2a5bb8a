package manual

import (
	"fmt"
	"go/doc/comment"
	"regexp"
	"testing"
)

var (
	repositoryURL = regexp.MustCompile(`https://` + regexp.QuoteMeta(module) + `/(?:blob|tree)/main/(\S*\w)`)
	pageName      = regexp.MustCompile(`\S+\.md\b`)
)

// A reader on pkg.go.dev has no checkout, so a doc comment must link to each page that it names.
func TestDocCommentsLinkToTheManual(t *testing.T) {
	t.Parallel()
	count := 0
	for _, file := range publicFiles(t) {
		for _, text := range publicComments(t, read(t, file)) {
			count += len(repositoryURL.FindAllString(text, -1))
			for _, fault := range checkDocLinks(text) {
				t.Errorf("%s: %s", file, fault)
			}
		}
	}
	if count < 10 {
		t.Errorf("found only %d links", count)
	}
}

// checkDocLinks returns the faults of the references to the manual in one doc comment.
func checkDocLinks(text string) (faults []string) {
	for _, m := range repositoryURL.FindAllStringSubmatch(text, -1) {
		if err := resolve(repository, ".", m[1]); err != nil {
			faults = append(faults, err.Error())
		}
	}
	for _, page := range pageName.FindAllString(repositoryURL.ReplaceAllString(text, ""), -1) {
		faults = append(faults, page+" is not a link to the repository")
	}
	for _, definition := range new(comment.Parser).Parse(text).Links {
		if !definition.Used {
			faults = append(faults, fmt.Sprintf("the text does not use the link [%s]", definition.Text))
		}
	}
	return faults
}

func TestBrokenDocLinksAreFound(t *testing.T) {
	const url = "https://" + module + "/blob/main/"
	for text, want := range map[string]int{
		"See [it].\n\n[it]: " + url + "README.md": 0,
		"See it.\n\n[it]: " + url + "README.md":   1,
		"See " + url + "README.md#speed.":         0,
		"See " + url + "README.md#missing.":       1,
		"See " + url + "MISSING.md.":              1,
		"See README.md.":                          1,
	} {
		if got := checkDocLinks(text); len(got) != want {
			t.Errorf("%q: got %q, want %d faults", text, got, want)
		}
	}
}

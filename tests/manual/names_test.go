package manual

import (
	"regexp"
	"strings"
	"testing"
)

var (
	quotation = regexp.MustCompile("`([^`\\n]+)`")

	// ownName matches the beginning of a Go name, an alert, one of our variables or a metric.
	ownName = regexp.MustCompile(`^((?:(?:distlock|cluster|lock|Config)\.)?[A-Z][a-z]\w*|(?:DISTLOCK|SHOP|distlock)_\w+)(?:$|[(=])`)
	// logPhrase matches several words in lower case.
	logPhrase = regexp.MustCompile(`^[a-z]+( [a-zU]+)+$`)
)

// A reader searches the code or the log for what a page quotes. Only docs/migrating.md quotes the
// names of other libraries.
func TestQuotedNamesAndMessagesExist(t *testing.T) {
	t.Parallel()
	var product strings.Builder
	for _, file := range files(t, `^((internal|contrib|distlocktest|cmd|examples|docs)/.*|[^/]*)\.(go|ya?ml)$`) {
		if !strings.HasSuffix(file, "_test.go") {
			product.WriteString(read(t, file))
		}
	}
	words := map[string]bool{}
	for _, word := range regexp.MustCompile(`\w+`).FindAllString(product.String(), -1) {
		words[word] = true
	}
	for _, metric := range quotation.FindAllStringSubmatch(read(t, "docs/monitoring/metrics.md"), -1) {
		words[metric[1]] = true // the code joins their parts, and its own test checks this list
	}
	names, phrases := 0, 0
	for _, page := range files(t, `^README\.md$|^docs/(monitoring/)?[^/]*\.md$`) {
		if page == "docs/migrating.md" {
			continue
		}
		_, prose := split(page, read(t, page))
		for _, quoted := range quotation.FindAllStringSubmatch(prose, -1) {
			text, exists := quoted[1], true
			if m := ownName.FindStringSubmatch(text); m != nil {
				names++
				exists = words[m[1][strings.LastIndex(m[1], ".")+1:]]
			} else if page == "docs/runbook.md" && logPhrase.MatchString(text) {
				phrases++
				exists = strings.Contains(product.String(), text)
			}
			if !exists {
				t.Errorf("%s quotes `%s`, which the product lacks", page, text)
			}
		}
	}
	if names < 100 || phrases < 10 {
		t.Errorf("found only %d names and %d phrases", names, phrases)
	}
}

package dashboard

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	_ "embed" // for the page's assets
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

var (
	//go:embed page.html
	pageHTML string
	//go:embed page.css
	pageCSS string
	//go:embed page.js
	pageJS string
)

// document is the HTML page with its CSS and JavaScript inlined.
type document struct {
	plain, gzipped []byte
	etag, policy   string
}

// page builds the document on first use.
var page = sync.OnceValue(func() document {
	style, script := unixLines(pageCSS), unixLines(pageJS)
	html := strings.NewReplacer("</style>", style+"</style>", "</script>", script+"</script>").Replace(unixLines(pageHTML))
	var gzipped bytes.Buffer
	z, _ := gzip.NewWriterLevel(&gzipped, gzip.BestCompression) // fails only for an invalid level
	_, _ = z.Write([]byte(html))                                // a bytes.Buffer never fails
	_ = z.Close()
	return document{
		plain: []byte(html), gzipped: gzipped.Bytes(),
		etag: `W/"` + hash(html) + `"`, // a weak ETag, because the plain and gzipped bodies share it
		policy: "default-src 'none'; connect-src 'self'; style-src 'sha256-" + hash(style) + "'; script-src 'sha256-" + hash(script) +
			"'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
	}
})

// unixLines removes the carriage returns that a Windows checkout adds. Browsers drop them before
// checking the CSP hash, so we must too.
func unixLines(source string) string { return strings.ReplaceAll(source, "\r", "") }

func hash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return base64.StdEncoding.EncodeToString(sum[:])
}

func servePage(w http.ResponseWriter, r *http.Request) {
	doc := page()
	header := w.Header()
	header.Set("Content-Security-Policy", doc.policy)
	header.Set("Cache-Control", "no-cache")
	header.Set("ETag", doc.etag)
	header.Add("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("If-None-Match"), doc.etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	header.Set("Content-Type", "text/html; charset=utf-8")
	body := doc.plain
	// If middleware has already set Content-Encoding, it will compress the body itself.
	if accepts(r, "Accept-Encoding", "gzip") && header.Get("Content-Encoding") == "" {
		header.Set("Content-Encoding", "gzip")
		body = doc.gzipped
	}
	_, _ = w.Write(body) // fails only if the connection breaks
}

// accepts reports whether the given header of r lists value with a nonzero quality. It ignores
// wildcards.
func accepts(r *http.Request, header, value string) bool {
	for item := range strings.SplitSeq(r.Header.Get(header), ",") {
		if name, params, _ := strings.Cut(item, ";"); strings.EqualFold(strings.TrimSpace(name), value) {
			weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(params), "q="), 64)
			return err != nil || weight > 0
		}
	}
	return false
}

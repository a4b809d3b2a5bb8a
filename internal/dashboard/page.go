package dashboard

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	_ "embed" // for the files of the page
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"unicode"
)

var (
	//go:embed page.html
	pageHTML string
	//go:embed page.css
	pageCSS string
	//go:embed page.js
	pageJS string
)

// document is the page with its style and script inside.
type document struct {
	plain, gzipped []byte
	etag, policy   string
}

// tightCSS removes the spaces around punctuation. No string in page.css has such a space.
var tightCSS = strings.NewReplacer(" { ", "{", " {\n", "{", ";\n}", "}", " > ", ">", " / ", "/", "; }", "}", ": ", ":", "; ", ";", ", ", ",", "\n", "")

// tightJS removes the white space and the punctuation that separate nothing, outside of strings. In
// page.js every statement ends with a semicolon, and no regular expression has a space or a quote.
func tightJS(source string) string {
	var out []byte
	open := []byte{'{'} // the quotes and braces around the current byte
	for i := 0; i < len(source); i++ {
		c, inside := source[i], open[len(open)-1]
		switch {
		case c == '\\':
			out = append(out, c)
			i++
		case inside == '`' && c == '{' && source[i-1] == '$':
			open = append(open, c)
		case inside != '{':
			if c == inside {
				open = open[:len(open)-1]
			}
		case c == '\'', c == '`', c == '{':
			open = append(open, c)
		case c == '}':
			open = open[:len(open)-1]
			if source[i-1] == '\n' {
				out = bytes.TrimRight(out, ";,")
			}
		case c == ' ', c == '\n':
			if i+1 == len(source) || !isWordByte(source[i-1]) || !isWordByte(source[i+1]) {
				continue
			}
		}
		out = append(out, source[i])
	}
	return string(out)
}

func isWordByte(c byte) bool {
	return c == '$' || c == '_' || unicode.IsLetter(rune(c)) || unicode.IsDigit(rune(c))
}

// page builds the document at the first request for it.
var page = sync.OnceValue(func() document {
	style, script := tightCSS.Replace(compact(pageCSS)), tightJS(compact(pageJS))
	html := strings.NewReplacer("</style>", style+"</style>", "</script>", script+"</script>", ">\n", ">").Replace(compact(pageHTML))
	var gzipped bytes.Buffer
	z, _ := gzip.NewWriterLevel(&gzipped, gzip.BestCompression) // the level is valid
	for part := range strings.SplitAfterSeq(html, "</style>") {
		_, _ = z.Write([]byte(part)) // a bytes.Buffer never fails
		_ = z.Flush()                // style and script are smaller with their own Huffman codes
	}
	_ = z.Close()
	return document{
		plain: []byte(html), gzipped: gzipped.Bytes(),
		etag: `W/"` + hash(html) + `"`, // weak, because both encodings have it
		policy: "default-src 'none'; connect-src 'self'; style-src 'sha256-" + hash(style) + "'; script-src 'sha256-" + hash(script) +
			"'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
	}
})

// compact removes indentation and comments. It also removes the carriage returns of a Windows
// checkout, which a browser drops before it checks the hash.
func compact(source string) string {
	var b strings.Builder
	for line := range strings.Lines(source) {
		line, _, _ = strings.Cut(" "+line, " // ")
		line = strings.TrimSpace(line)
		if line != "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

func hash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return base64.StdEncoding.EncodeToString(sum[:])
}

func servePage(w http.ResponseWriter, r *http.Request) {
	doc, header := page(), w.Header()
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
	// Middleware that has set Content-Encoding compresses the body itself.
	if accepts(r, "Accept-Encoding", "gzip") && header.Get("Content-Encoding") == "" {
		header.Set("Content-Encoding", "gzip")
		body = doc.gzipped
	}
	_, _ = w.Write(body) // fails only if the connection breaks
}

// accepts reports whether a header of r lists value, without the weight 0. It ignores wildcards.
func accepts(r *http.Request, header, value string) bool {
	for item := range strings.SplitSeq(r.Header.Get(header), ",") {
		if name, params, _ := strings.Cut(item, ";"); strings.EqualFold(strings.TrimSpace(name), value) {
			weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(params), "q="), 64)
			return err != nil || weight > 0
		}
	}
	return false
}

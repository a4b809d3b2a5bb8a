package metrics

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// ContentType is the media type of WriteText's output.
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// usualLine is a typical line length in bytes. We use it to presize the buffer, which can be large
// if there are many jobs.
const usualLine = 128

// WriteText writes the result of Process.List in Prometheus' text format 0.0.4.
func WriteText(w io.Writer, all []Metric) error {
	b := make([]byte, 0, len(all)*usualLine)
	var labels []byte
	for i, m := range all {
		if i == 0 || m.Name != all[i-1].Name {
			b = fmt.Appendf(b, "# HELP %s %s\n# TYPE %[1]s %[3]s\n", m.Name, m.Help, m.Type)
		}
		labels = appendLabels(labels[:0], m.Labels)
		if m.Type != "histogram" {
			b = fmt.Appendf(b, "%s{%s} %s\n", m.Name, labels, formatNumber(m.Value))
			continue
		}
		for _, bound := range slices.Sorted(maps.Keys(m.Buckets)) {
			b = fmt.Appendf(b, "%s_bucket{%s,le=%q} %d\n", m.Name, labels, formatNumber(bound), m.Buckets[bound])
		}
		b = fmt.Appendf(b, "%s_bucket{%s,le=\"+Inf\"} %d\n", m.Name, labels, m.Count)
		b = fmt.Appendf(b, "%s_sum{%s} %s\n", m.Name, labels, formatNumber(m.Value))
		b = fmt.Appendf(b, "%s_count{%s} %d\n", m.Name, labels, m.Count)
	}
	_, err := w.Write(b)
	return err
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func appendLabels(b []byte, labels map[string]string) []byte {
	names := make([]string, 0, 8) // a constant capacity keeps this off the heap
	for name := range labels {
		names = append(names, name)
	}
	slices.Sort(names)
	for i, name := range names {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, name...)
		b = append(b, `="`...)
		b = append(b, labelEscaper.Replace(labels[name])...)
		b = append(b, '"')
	}
	return b
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

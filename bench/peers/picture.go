//go:build linux

package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

// The size of a chart without its labels, in pixels.
const chartWidth, chartHeight = 340, 280

// picture draws throughput and latency over callers as SVG.
func picture(systems []*system) []byte {
	var d drawing
	d.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 880 450" font-family="sans-serif" font-size="13" fill="#222">`)
	d.add(`<title>Throughput and latency over the number of callers</title>`)
	d.add(`<rect width="880" height="450" fill="white"/>`)
	d.chart(75, "Pairs of Lock and Unlock per second", "higher", systems, (*system).pairs)
	d.chart(505, "Median latency of Lock in ms", "lower", systems, (*system).latency)
	for i, s := range systems {
		x, y := 75+i/2*250, 410+i%2*22
		d.line(s, fmt.Sprintf("%d,%d %d,%d", x, y, x+30, y))
		d.add(`<text x="%d" y="%d">%s</text>`, x+38, y+4, html.EscapeString(s.name))
	}
	d.add(`</svg>`)
	return d.Bytes()
}

type drawing struct{ bytes.Buffer }

func (d *drawing) add(format string, args ...any) { fmt.Fprintf(d, format+"\n", args...) }

// chart draws one figure of the workloads without contention. Both axes are logarithmic.
func (d *drawing) chart(left int, title, better string, systems []*system, figure func(*system, int) float64) {
	low, high := math.Inf(1), math.Inf(-1) // powers of ten
	for _, s := range systems {
		for w := range oneKey {
			power := math.Floor(math.Log10(figure(s, w)))
			low, high = min(low, power), max(high, power+1)
		}
	}
	x := func(w int) float64 {
		return chartWidth * math.Log(float64(workloads[w].Callers)) / math.Log(maxCallers)
	}
	y := func(v float64) float64 { return chartHeight * (high - math.Log10(v)) / (high - low) }

	d.add(`<g transform="translate(%d 62)">`, left)
	d.add(`<text y="-36" font-size="15" font-weight="bold">%s</text>`, title)
	d.add(`<text y="-17" fill="#666">%s is better; logarithmic scales</text>`, better)
	for power := low; power <= high; power++ {
		v := math.Pow(10, power)
		d.add(`<path d="M0 %.1fh%d" stroke="#ddd"/>`, y(v), chartWidth)
		d.add(`<text x="-10" y="%.1f" text-anchor="end">%s</text>`, y(v)+4, number(v))
	}
	for w := range oneKey {
		d.add(`<path d="M%.1f 0v%d" stroke="#ddd"/>`, x(w), chartHeight)
		d.add(`<text x="%.1f" y="%d" text-anchor="middle">%d</text>`, x(w), chartHeight+20, workloads[w].Callers)
	}
	d.add(`<text x="%d" y="%d" text-anchor="middle">callers</text>`, chartWidth/2, chartHeight+40)
	for _, s := range systems {
		points := ""
		for w := range oneKey {
			points += fmt.Sprintf("%.1f,%.1f ", x(w), y(figure(s, w)))
			d.add(`<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`, x(w), y(figure(s, w)), s.color)
		}
		d.line(s, points)
	}
	d.add(`</g>`)
}

func (d *drawing) line(s *system, points string) {
	style := `stroke-width="2.5"`
	if s.dashed {
		style = `stroke-width="1.5" stroke-dasharray="5 4"`
	}
	d.add(`<polyline points="%s" fill="none" stroke="%s" %s/>`, points, s.color, style)
}

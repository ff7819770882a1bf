package main

import (
	"fmt"
	"html"
	"regexp"
	"strings"
)

// headline matches the titles of the rows that the manual's chart shows.
const headline = `^Kafka producer, .*with uploads: writeback|^Kafka consumer .* 30ms: cold vs|` +
	`^fio, cold .*(scan.*throughput|p50)|^cold scan.*tierfs vs`

// The chart's dimensions, in pixels.
const (
	svgWidth  = 760
	svgBarX   = 130
	svgBarMax = 500
	svgRow    = 72
)

// svg draws the headline rows as pairs of bars. Each pair has its own scale, which begins at zero.
func svg(rows []row) string {
	var body strings.Builder
	y := 12
	selected := regexp.MustCompile(headline)
	for _, r := range rows {
		if r.right == "" || !selected.MatchString(r.title()) {
			continue
		}
		fmt.Fprintf(&body, `<text x="12" y="%d"><tspan font-weight="bold">%s</tspan> (%s is better)</text>`+"\n",
			y+14, html.EscapeString(r.what), r.better())
		left, right := median(r.lefts), median(r.rights)
		bar := func(y int, name, color string, value float64) {
			width := max(1, int(svgBarMax*value/max(left, right)))
			fmt.Fprintf(&body, `<text x="%d" y="%d" text-anchor="end">%s</text>`, svgBarX-8, y+13, html.EscapeString(name))
			fmt.Fprintf(&body, `<rect x="%d" y="%d" width="%d" height="16" fill="%s"/>`, svgBarX, y, width, color)
			fmt.Fprintf(&body, `<text x="%d" y="%d">%s %s</text>`+"\n", svgBarX+width+8, y+13, number(value), r.unit)
		}
		bar(y+22, "tierfs", "#1f6feb", left)
		bar(y+42, r.right, "#9aa4af", right)
		y += svgRow
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="13" fill="#1f2328">
<rect width="100%%" height="100%%" fill="#fff"/>
%s</svg>
`, svgWidth, y, body.String())
}

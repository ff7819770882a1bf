//go:build system

package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// emptyWhenHealthy names the panels that are empty for a mount without failures.
const emptyWhenHealthy = "Failed requests"

// checkPanels evaluates each panel's query with Prometheus' engine on the scrape of a real mount,
// and expects values that fit the panel's unit.
func checkPanels(t *testing.T, panels []panelQuery, scrape string) {
	t.Helper()
	test := "tests:\n- interval: 1m\n  input_series:\n"
	for _, s := range seriesOf(scrape) {
		test += fmt.Sprintf("  - {series: %q, values: %q}\n", s.name, s.values)
	}
	test += "  promql_expr_test:\n"
	for _, p := range panels {
		test += fmt.Sprintf("  - {expr: %q, eval_time: 2m}\n", p.query)
	}
	file := filepath.Join(t.TempDir(), "panels.yml")
	if err := os.WriteFile(file, []byte(test), 0o600); err != nil {
		t.Fatal(err)
	}
	// The test file expects no samples, so promtool prints every result.
	output := promtool(t, "", "test", "rules", file)
	for _, p := range panels {
		_, response, found := strings.Cut(output, "expr: "+strconv.Quote(p.query)+",")
		response, _, _ = strings.Cut(response, "expr: ")
		_, response, _ = strings.Cut(response, "got: ")
		values := numbers(response)
		switch {
		case !found && p.title == emptyWhenHealthy:
		case len(values) == 0:
			t.Errorf("the panel %q shows nothing: %s is %q", p.title, p.query, response)
		case p.unit == "percentunit" && (slices.Min(values) < 0 || slices.Max(values) > 1):
			t.Errorf("the panel %q has a unit from 0 to 1, and shows %s", p.title, response)
		}
	}
	if t.Failed() {
		t.Logf("promtool said: %.3000s", output)
	}
}

// numbers returns the values of a query result such as `{op="get"} 1.5E-02, {op="put"} NaN`, except
// those that are not numbers.
func numbers(response string) (list []float64) {
	for _, m := range valueOfSeries.FindAllStringSubmatch(response, -1) {
		if v, err := strconv.ParseFloat(m[1], 64); err == nil && !math.IsNaN(v) {
			list = append(list, v)
		}
	}
	return list
}

var (
	valueOfSeries = regexp.MustCompile(`\} ([^\s,]+)`)

	sampleLine = regexp.MustCompile(`(?m)^((?:tierfs|process)_[a-z_]+)(?:\{(.*)\})? (\S+)$`)
	typeLine   = regexp.MustCompile(`(?m)^# TYPE (\S+) (?:counter|histogram)$`)
)

// scraped is a time series with its values in three scrapes.
type scraped struct{ name, values string }

// seriesOf parses a scrape. Counters are assumed to start at 0 when the daemon starts.
func seriesOf(scrape string) (list []scraped) {
	counts := map[string]bool{}
	for _, m := range typeLine.FindAllStringSubmatch(scrape, -1) {
		for _, suffix := range []string{"", "_bucket", "_sum", "_count"} {
			counts[m[1]+suffix] = true
		}
	}
	for _, m := range sampleLine.FindAllStringSubmatch(scrape, -1) {
		labels := strings.TrimPrefix(m[2]+`,job="tierfs",instance="kafka-1:9464"`, ",")
		first := m[3]
		if counts[m[1]] {
			first = "0"
		}
		list = append(list, scraped{m[1] + "{" + labels + "}", first + " " + m[3] + " " + m[3]})
	}
	return append(list, scraped{`up{job="tierfs",instance="kafka-1:9464"}`, "1 1 1"})
}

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

// emptyWhenWell are the panels that have nothing to show of a mount without failures.
const emptyWhenWell = "Failed requests"

// checkPanels has Prometheus' engine answer what each panel asks, from the scrape of a real mount, and wants values that fit the panel's unit.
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
	said := promtool(t, "", "test", "rules", file) // each answer is one that the test did not expect
	for _, p := range panels {
		_, answer, found := strings.Cut(said, "expr: "+strconv.Quote(p.query)+",")
		answer, _, _ = strings.Cut(answer, "expr: ")
		_, answer, _ = strings.Cut(answer, "got: ")
		values := numbers(answer)
		switch {
		case !found && p.title == emptyWhenWell:
		case len(values) == 0:
			t.Errorf("the panel %q shows nothing: %s is %q", p.title, p.query, answer)
		case p.unit == "percentunit" && (slices.Min(values) < 0 || slices.Max(values) > 1):
			t.Errorf("the panel %q has a unit from 0 to 1, and shows %s", p.title, answer)
		}
	}
	if t.Failed() {
		t.Logf("promtool said: %.3000s", said)
	}
}

// numbers returns the values of an answer such as `{op="get"} 1.5E-02, {op="put"} NaN`, but for those that are no numbers.
func numbers(answer string) (list []float64) {
	for _, m := range valueOfSeries.FindAllStringSubmatch(answer, -1) {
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

// scraped is a series with what Prometheus has of it after three scrapes.
type scraped struct{ name, values string }

// seriesOf reads a scrape. Whatever counts began at 0, with the daemon.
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

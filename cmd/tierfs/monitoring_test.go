//go:build system

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// metricName matches the names in a query or a scrape.
var metricName = regexp.MustCompile(`\b(tierfs|process)_[a-z_]+`)

// The alerts and the dashboard query only metrics that a real mount exports, and every metric is
// documented.
func TestMonitoring(t *testing.T) {
	w := newWorld(t, 3)
	w.mount("--admin-listen", "127.0.0.1:0", "--backup-enabled")
	w.must("evict", "--all", w.backingDir)
	w.readBack()
	replaceFile(t, filepath.Join(w.backingDir, "orders-0/leader-epoch-checkpoint"), []byte("0\n0\n"))
	w.must("pause", w.backingDir) // a problem to show
	_, scrape := w.page("/metrics")
	w.stop()

	known := map[string]bool{}
	for _, line := range regexp.MustCompile(`(?m)^[a-z_]+`).FindAllString(scrape, -1) {
		known[line] = true
	}
	rules, err := os.ReadFile("../../packaging/prometheus/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	panels := dashboardQueries(t)
	texts := []string{string(rules)}
	for _, p := range panels {
		texts = append(texts, p.query)
	}
	for _, text := range texts {
		for _, name := range metricName.FindAllString(text, -1) {
			if !known[name] {
				t.Errorf("no mount has %s, which is asked for in %.200s", name, text)
			}
		}
	}
	for _, name := range []string{"tierfs_backup_age_seconds", "tierfs_cache_hit_bytes_total"} {
		if !slices.ContainsFunc(panels, func(p panelQuery) bool { return strings.Contains(p.query, name) }) {
			t.Errorf("the dashboard has no panel for %s", name)
		}
	}
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range regexp.MustCompile(`(?m)^# TYPE (tierfs_[a-z_]+)`).FindAllStringSubmatch(scrape, -1) {
		if !strings.Contains(string(page), "`"+family[1]) {
			t.Errorf("docs/reference/metrics.md does not have %s", family[1])
		}
	}
	checkByPromtool(t, scrape)
	checkPanels(t, panels, scrape)
}

// panelQuery is the query of a dashboard panel, with values substituted for Grafana's variables.
type panelQuery struct{ title, unit, query string }

func dashboardQueries(t *testing.T) (list []panelQuery) {
	t.Helper()
	text, err := os.ReadFile("../../packaging/grafana/tierfs.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title       string
			FieldConfig struct{ Defaults struct{ Unit string } }
			Targets     []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			query := strings.NewReplacer("$instance", ".*", "$__rate_interval", "5m").Replace(q.Expr)
			list = append(list, panelQuery{p.Title, p.FieldConfig.Defaults.Unit, query})
		}
	}
	if len(list) < 20 {
		t.Errorf("the dashboard has %d queries", len(list))
	}
	return list
}

// checkByPromtool validates the rules and the scrape with promtool.
func checkByPromtool(t *testing.T, scrape string) {
	t.Helper()
	for _, args := range [][]string{{"check", "rules", "alerts.yml"}, {"test", "rules", "alerts_test.yml"}} {
		if output := promtool(t, "", args...); output != "" {
			t.Errorf("promtool %q: %s", args, output)
		}
	}
	output := strings.Split(promtool(t, scrape, "check", "metrics"), "\n")
	// The other lines are about the metrics of the Go client.
	output = slices.DeleteFunc(output, func(line string) bool { return !strings.Contains(line, "tierfs_") })
	if len(output) > 0 {
		t.Errorf("promtool check metrics: %q", output)
	}
}

// promtool runs promtool, which `make setup` installs, and returns its output if it finds a
// problem.
func promtool(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	tool, err := filepath.Abs("../../build/promtool")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(tool); err != nil {
		t.Fatalf("run `make setup`: %v", err)
	}
	cmd := exec.Command(tool, args...)
	cmd.Dir, cmd.Stdin = "../../packaging/prometheus", strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return ""
}

package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/serve"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

var writeReference = flag.Bool("write-reference", false, "regenerate the pages in docs/reference, and the list of JSON fields")

// TestReference checks that the generated part of each reference page matches the code.
func TestReference(t *testing.T) {
	const begin, end = "<!-- begin generated -->\n", "<!-- end generated -->\n"
	for name, want := range map[string]string{
		"commands.md": commandsReference(),
		"settings.md": settingsReference(t),
		"metrics.md":  metricsReference(t),
		"problems.md": problemsReference(),
	} {
		path := "../../docs/reference/" + name
		page, err := os.ReadFile(path)
		must(t, err)
		before, rest, _ := strings.Cut(string(page), begin)
		got, after, found := strings.Cut(rest, end)
		want = "\n" + strings.TrimSpace(want) + "\n\n"
		switch {
		case !found:
			t.Errorf("%s has no generated part", name)
		case *writeReference:
			must(t, os.WriteFile(path, []byte(before+begin+want+end+after), 0o644))
		case got != want:
			t.Errorf("%s is stale; run `make reference`\n%s", name, cmp.Diff(got, want))
		}
	}
}

// markdown escapes a help text, and turns its references to the manual into links.
func markdown(help string) string {
	help = strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`).Replace(help)
	return regexp.MustCompile(`docs/([\w/-]+\.md(#[\w-]+)?)`).ReplaceAllString(help, "[$0](../$1)")
}

// commandsReference describes each command. Flags that many commands have are described only once.
func commandsReference() string {
	const header, many = "| Flag | Meaning |\n|---|---|\n", 4
	root, _ := new(program).commands()
	var commands []*cobra.Command
	var b strings.Builder
	b.WriteString("| Purpose | Commands |\n|---|---|\n")
	for _, group := range root.Groups() {
		var links []string
		for _, c := range subcommands(root) {
			if c.GroupID == group.ID {
				links = append(links, fmt.Sprintf("[%s](#%s)", c.Name(), pageName(c)))
				commands = append(append(commands, c), subcommands(c)...)
			}
		}
		fmt.Fprintf(&b, "| %s | %s |\n", group.Title, strings.Join(links, ", "))
	}

	uses := map[string]int{}
	b.WriteString("\n## Common flags\n\n" + header)
	for _, c := range commands {
		for _, f := range flagRows(c) {
			uses[f.row]++
			if uses[f.row] == many {
				b.WriteString(f.row)
			}
		}
	}

	for _, c := range commands {
		fmt.Fprintf(&b, "\n## %s\n\n```text\n%s\n```\n\n%s\n", c.CommandPath(), synopsis(c), markdown(c.Long))
		var own, common []string
		for _, f := range flagRows(c) {
			if uses[f.row] >= many {
				common = append(common, "`--"+f.name+"`")
			} else {
				own = append(own, f.row)
			}
		}
		b.WriteString(human.When(len(own) > 0, "\n"+header+strings.Join(own, "")))
		b.WriteString(human.When(len(common) > 0, "\nCommon flags: "+strings.Join(common, ", ")+"\n"))
	}
	return b.String()
}

// flagRow is a flag's name, and its row in a table.
type flagRow struct{ name, row string }

func flagRows(c *cobra.Command) (rows []flagRow) {
	for _, f := range visibleFlags(c) {
		if f.Name != "help" {
			term, text := describeFlag(f)
			rows = append(rows, flagRow{f.Name, fmt.Sprintf("| `%s` | %s |\n", strings.ReplaceAll(term, "|", `\|`), markdown(text))})
		}
	}
	return rows
}

// settingsReference lists the common settings, and then the others by section of the settings file.
func settingsReference(t *testing.T) string {
	t.Helper()
	const header = "| Key | Default | Needs | Description |\n|---|---|---|---|\n"
	common := []string{
		"store.s3.endpoint", "store.s3.region", "store.s3.access_key", "store.s3.secret_key",
		"store.gcs.credentials_file", "store.azure.account_key",
		"retention.default_local_retention_age", "retention.default_local_retention_size",
		"backup.enabled", "backup.keep_deleted", "backup.history",
		"kafka.bootstrap_servers", "kafka.command_config",
		"store.compression", "encryption.identity_file", "encryption.recipients",
		"cache.size", "upload.bandwidth", "fetch.bandwidth", "admin.listen",
	}

	var b strings.Builder
	b.WriteString("## Common settings\n\n" + header)
	others := config.Keys()
	for _, path := range common {
		i := slices.IndexFunc(others, func(k config.Key) bool { return k.Path == path })
		if i < 0 {
			t.Fatalf("the common setting %s does not exist", path)
		}
		b.WriteString(settingRow(others[i]))
		others = slices.Delete(others, i, i+1)
	}

	b.WriteString("\n## Other settings\n")
	section := ""
	for _, k := range others {
		if next := k.Path[:strings.LastIndexByte(k.Path, '.')]; next != section {
			section = next
			fmt.Fprintf(&b, "\n### [%s]\n\n%s", section, header)
		}
		b.WriteString(settingRow(k))
	}
	return b.String()
}

func settingRow(k config.Key) string {
	needs := map[config.Effect]string{config.AtOnce: "reload", config.AtUpgrade: "restart", config.AtMount: "mount"}
	value := human.When(k.Default != "", "`"+k.Default+"`")
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", k.Path, value, needs[config.EffectOf(k.Path)], markdown(k.Help))
}

// collectorList is a registry that only lists its collectors.
type collectorList struct {
	prometheus.Registerer
	all []prometheus.Collector
}

func (l *collectorList) MustRegister(c ...prometheus.Collector) { l.all = append(l.all, c...) }

// metricsReference lists the metrics by name. It uses their descriptions instead of a scrape, which
// lacks every metric that has no value yet.
func metricsReference(t *testing.T) string {
	t.Helper()
	var list collectorList
	metrics.New(&list)
	serve.NewMetrics(&list)
	var rows []string
	for _, c := range list.all {
		descriptions := make(chan *prometheus.Desc)
		go func() {
			c.Describe(descriptions)
			close(descriptions)
		}()
		for d := range descriptions {
			rows = append(rows, metricRow(t, c, d))
		}
	}
	slices.Sort(rows)
	return "| Metric | Type | Meaning |\n|---|---|---|\n" + strings.Join(rows, "")
}

func metricRow(t *testing.T, c prometheus.Collector, d *prometheus.Desc) string {
	t.Helper()
	m := regexp.MustCompile(`fqName: "(\w+)", help: "(.*?)", (?:unit|constLabels): .*variableLabels: (\{.*\})\}$`).FindStringSubmatch(d.String())
	if m == nil {
		t.Fatalf("cannot parse %s", d)
	}
	name, help, labels := m[1], m[2], m[3]
	kind := "gauge"
	if strings.HasSuffix(name, "_total") {
		kind = "counter"
	}
	switch c.(type) {
	case prometheus.Histogram, *prometheus.HistogramVec:
		kind = "histogram"
	}
	return fmt.Sprintf("| `%s%s` | %s | %s |\n", name, human.When(labels != "{}", labels), kind, markdown(help))
}

// problemsReference lists the codes by severity. Each links to its section of the page.
func problemsReference() string {
	links := map[status.Severity][]string{}
	for _, kind := range health.Kinds() {
		links[kind.Severity] = append(links[kind.Severity], fmt.Sprintf("[%s](#%[1]s)", kind.Code))
	}
	table := "| Severity | Codes |\n|---|---|\n"
	for _, severity := range []status.Severity{status.SeverityError, status.SeverityWarning} {
		slices.Sort(links[severity])
		table += fmt.Sprintf("| %s | %s |\n", severity, strings.Join(links[severity], ", "))
	}
	return table
}

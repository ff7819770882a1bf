//go:build nightly

package kernels

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestManualCommands runs the shell blocks of the README and of the tutorial as they are written.
// The machine is a container with a real systemd, its own network, Kafka's tools and an S3 server.
func TestManualCommands(t *testing.T) {
	readme, tutorial := readText(t, "../../README.md"), readText(t, "../../docs/getting-started.md")
	commands := blocks(readme, "sh")
	checkRunByCI(t, commands[0])

	work := t.TempDir()
	for _, dir := range []string{"top", "data", "etc", "scratch", "s3/my-bucket"} {
		check(t, os.MkdirAll(filepath.Join(work, dir), 0o755))
	}
	check(t, os.CopyFS(filepath.Join(work, "libs"), os.DirFS("../../build/kafka/libs")))
	copyFile(t, "../../build/versitygw", filepath.Join(work, "versitygw"))
	for name, text := range map[string]string{
		"run.sh":      readText(t, "testdata/manual.sh"),
		"readme.sh":   strings.Join(commands[1:], ""),
		"tutorial.sh": strings.Join(blocks(tutorial, "sh"), ""),
	} {
		check(t, os.WriteFile(filepath.Join(work, name), []byte(text), 0o644))
	}
	units := copyUnits(t, version(t, "/"))
	check(t, os.RemoveAll(filepath.Join(units, "kafka.service.d"))) // the broker is not on tierfs yet
	bootSystemd(t, "/", work, units, 15*time.Minute)

	output := readText(t, filepath.Join(work, "said"))
	t.Log(output)
	if !strings.HasSuffix(output, "passed\n") {
		t.Fatal("a command failed")
	}
	for _, sample := range blocks(readme+tutorial, "text") {
		for line := range strings.Lines(sample) {
			if start := lineStart(line); !regexp.MustCompile(`(?m)^ *` + start).MatchString(output) {
				t.Errorf("no command printed a line that begins like %q", line)
			}
		}
	}
}

// checkRunByCI checks the make commands of the README. They run this test themselves, so .ci/run
// must run them instead.
func checkRunByCI(t *testing.T, block string) {
	t.Helper()
	ci := strings.Split(readText(t, "../../.ci/run"), "\n")
	for line := range strings.Lines(block) {
		command, _, _ := strings.Cut(line, "#")
		if !slices.Contains(ci, strings.TrimSpace(command)) {
			t.Errorf(".ci/run does not run the README's %q", command)
		}
	}
}

// blocks returns the fenced blocks of a Markdown page that are in the given language.
func blocks(page, language string) (found []string) {
	for _, m := range regexp.MustCompile(fmt.Sprintf("(?s)\n```%s\n(.*?)```", language)).FindAllStringSubmatch(page, -1) {
		found = append(found, m[1])
	}
	return found
}

// lineStart returns a pattern for the first two words of a line of sample output, up to the first
// digit. Figures differ from run to run.
func lineStart(line string) string {
	if i := strings.IndexAny(line, "0123456789"); i >= 0 {
		line = line[:i]
	}
	words := strings.Fields(regexp.QuoteMeta(line))
	return strings.Join(words[:min(len(words), 2)], " +")
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

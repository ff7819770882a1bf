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
func TestManualCommands(t *testing.T) {
	readme, tutorial := readText(t, "../../README.md"), readText(t, "../../docs/tutorial.md")
	commands := blocks(readme, "sh")
	checkRunByCI(t, commands[0])
	output := runManual(t, map[string]string{
		"run.sh":      readText(t, "testdata/manual.sh"),
		"readme.sh":   strings.Join(commands[1:], ""),
		"tutorial.sh": strings.Join(blocks(tutorial, "sh"), ""),
	})
	for _, sample := range blocks(readme+tutorial, "text") {
		for line := range strings.Lines(sample) {
			if start := lineStart(line); !regexp.MustCompile(`(?m)^ *` + start).MatchString(output) {
				t.Errorf("no command printed a line that begins like %q", line)
			}
		}
	}
}

// TestRecoveryCommands adopts a real broker as the guide says, and then runs every shell block of the
// recovery page and the recipes as it is written, each after the accident that it is for. It ends
// with the move to a smaller disk.
func TestRecoveryCommands(t *testing.T) {
	const adopt = "adopt-a-broker"
	recoveries := sections(readText(t, "../../docs/recover.md") + readText(t, "../../docs/reference/recipes.md"))
	delete(recoveries, "deleted-objects") // needs versioning, so TestRealStoresUndelete runs it on MinIO
	for _, name := range []string{"replace-the-topic", "group-offsets", "deleted-keys"} {
		delete(recoveries, name) // TestUndoAsAdvised in integration/recovery runs these
	}
	delete(recoveries, "all-replicas-are-gone") // needs three brokers, so TestAllReplicasGone runs it
	const move = "move-to-a-smaller-disk"
	recoveries[move] = sections(readText(t, "../../docs/operate.md"))[move]
	files := map[string]string{
		"run.sh":      readText(t, "testdata/recover.sh"),
		adopt + ".sh": sections(readText(t, "../../docs/install.md"))[adopt],
	}
	for name, script := range recoveries {
		files[name+".sh"] = script
	}
	output := runManual(t, files, "kafka.service")
	for name := range recoveries {
		if !strings.Contains(output, "\nfollowed "+name+"\n") {
			t.Errorf("testdata/recover.sh has no scenario for the section %s", name)
		}
	}
}

// TestLeavingCommands runs the manual's steps for leaving tierfs as they are written, on a real broker
// that has just deleted segments and topics.
func TestLeavingCommands(t *testing.T) {
	runManual(t, map[string]string{
		"run.sh":               readText(t, "testdata/leave.sh"),
		"adopt-a-broker.sh":    sections(readText(t, "../../docs/install.md"))["adopt-a-broker"],
		"stop-using-tierfs.sh": sections(readText(t, "../../docs/upgrade.md"))["stop-using-tierfs"],
	}, "kafka.service")
}

// runManual runs the file run.sh, and returns its output. The machine is a container with a real
// systemd, its own network, Kafka's jars and an S3 server. It has the files in /trial, and lacks the
// given units.
func runManual(t *testing.T, files map[string]string, withoutUnits ...string) string {
	t.Helper()
	work := t.TempDir()
	for _, dir := range []string{"top", "data", "etc", "scratch", "s3/my-bucket"} {
		check(t, os.MkdirAll(filepath.Join(work, dir), 0o755))
	}
	check(t, os.CopyFS(filepath.Join(work, "libs"), os.DirFS("../../build/kafka/libs")))
	check(t, os.CopyFS(filepath.Join(work, "systemd"), os.DirFS(unitsDir)))
	copyFile(t, "../../build/versitygw", filepath.Join(work, "versitygw"))
	copyFile(t, "testdata/machine.sh", filepath.Join(work, "machine.sh"))
	for name, text := range files {
		check(t, os.WriteFile(filepath.Join(work, name), []byte(text), 0o644))
	}
	units := copyUnits(t, version(t, "/"))
	for _, name := range append(withoutUnits, "kafka.service.d") { // the broker is not on tierfs yet
		check(t, os.RemoveAll(filepath.Join(units, name)))
	}
	bootSystemd(t, "/", work, units, 15*time.Minute)

	output := readText(t, filepath.Join(work, "said"))
	t.Log(output)
	if !strings.HasSuffix(output, "passed\n") {
		t.Fatal("a command failed")
	}
	return output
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

// sections returns the shell commands in each section of a page that has any, by its anchor.
func sections(page string) map[string]string {
	scripts := map[string]string{}
	for section := range strings.SplitSeq(page, "\n## ") {
		title, _, _ := strings.Cut(section, "\n")
		if script := strings.Join(blocks(section, "sh"), ""); script != "" {
			scripts[strings.ReplaceAll(strings.ToLower(title), " ", "-")] = script
		}
	}
	return scripts
}

// blocks returns the fenced blocks of a Markdown page that are in the given language, without the
// indentation that they have in a list.
func blocks(page, language string) (found []string) {
	for _, m := range regexp.MustCompile(fmt.Sprintf("(?s)\n( *)```%s(\n.*?)```", language)).FindAllStringSubmatch(page, -1) {
		found = append(found, strings.ReplaceAll(m[2], "\n"+m[1], "\n")[1:])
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

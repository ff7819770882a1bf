//go:build system

package readbucket

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// catField is a record or a header in the output of `tierfs cat`.
type catField struct {
	Key, Value  *string
	KeyBase64   []byte `json:"key_base64"`
	ValueBase64 []byte `json:"value_base64"`
}

// text formats the key and the value as testdata/Consume.java does.
func (f catField) text() string {
	one := func(text *string, binary []byte) string {
		if text != nil {
			binary = []byte(*text)
		} else if binary == nil {
			return " null"
		}
		return " =" + base64.StdEncoding.EncodeToString(binary)
	}
	return one(f.Key, f.KeyBase64) + one(f.Value, f.ValueBase64)
}

// cat returns the records that `tierfs cat` prints, in the format and order of testdata/Consume.java.
func (b *readBucket) cat(t *testing.T, args ...string) (lines []string, stderr string) {
	t.Helper()
	var errs strings.Builder
	cmd := b.command(b.Ctx, "cat", args...)
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("cat %v: %v: %s", args, err, &errs)
	}
	for text := range bytes.Lines(out) {
		var r struct {
			Partition, Offset, Timestamp int64
			catField
			Headers []catField
		}
		if err := json.Unmarshal(text, &r); err != nil {
			t.Fatalf("cat %v printed %q: %v", args, text, err)
		}
		line := fmt.Sprint(r.Partition, r.Offset, r.Timestamp) + r.text()
		for _, h := range r.Headers {
			line += h.text()
		}
		lines = append(lines, line+"\n")
	}
	slices.SortStableFunc(lines, func(x, y string) int { return cmp.Compare(x[0], y[0]) })
	return lines, errs.String()
}

func sameRecords(t *testing.T, what string, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("%s: record %d is\n%.200s\nbut Kafka's consumer read\n%.200s", what, i, got[i], want[i])
			return
		}
	}
	if len(got) != len(want) || len(want) == 0 {
		t.Errorf("%s: got %d records, but Kafka's consumer read %d", what, len(got), len(want))
	}
}

// testCat compares `tierfs cat` with Kafka's own consumer.
func testCat(t *testing.T, b *readBucket) {
	dir, topics := t.TempDir(), slices.Sorted(maps.Keys(b.topics))
	if _, err := fixture.Install.Tool(b.Ctx, "testdata/Consume.java", append([]string{b.Bootstrap(), dir}, topics...)...); err != nil {
		t.Fatal(err)
	}
	consumed := func(topic, isolation string) []string {
		text, err := os.ReadFile(filepath.Join(dir, topic+"."+isolation))
		if err != nil {
			t.Fatal(err)
		}
		return slices.Collect(strings.Lines(string(text)))
	}
	for _, topic := range topics {
		for _, isolation := range []string{"read_committed", "read_uncommitted"} {
			got, stderr := b.cat(t, "--isolation", isolation, topic)
			sameRecords(t, topic+", "+isolation, got, consumed(topic, isolation))
			open := topic == "transactions" && isolation == "read_committed"
			if strings.Count(stderr, "the store ends before offset") != b.topics[topic] || strings.Contains(stderr, "stopped at offset 4010,") != open || strings.Contains(stderr, "tierfs:") {
				t.Errorf("%s, %s: stderr has\n%s", topic, isolation, stderr)
			}
		}
	}
	// These seeks use the broker's indexes. Consecutive time ranges have each record once.
	for _, topic := range []string{"zstd", "transactions", "compacted", "old"} {
		all, boundary := consumed(topic, "read_committed"), b.first.Add(6*time.Second).Format(time.RFC3339)
		got, _ := b.cat(t, "--offset", strings.Fields(all[len(all)/3])[1], topic)
		sameRecords(t, topic+" from an offset", got, all[len(all)/3:])
		before, stderr := b.cat(t, "--until", boundary, topic)
		if strings.Contains(stderr, "written again after --until") != (topic == "compacted") {
			t.Errorf("%s with --until: stderr has\n%s", topic, stderr)
		}
		after, _ := b.cat(t, "--since", boundary, topic)
		sameRecords(t, topic+" in two time ranges", append(before, after...), all)
		if len(before) == 0 || len(after) == 0 {
			t.Errorf("%s: the time ranges have %d and %d records", topic, len(before), len(after))
		}
	}
	if out := b.shell(t, "tierfs cat --from STORE plain | head -n 1 | wc -l"); out != "1\n" {
		t.Errorf("cat with head printed %q", out)
	}
	testCatWithDuckDB(t, b)
}

// shell returns the output of a script, in which `tierfs cat --from STORE` reads the bucket.
func (b *readBucket) shell(t *testing.T, script string) string {
	t.Helper()
	tools, err := filepath.Abs("../../build")
	if err != nil {
		t.Fatal(err)
	}
	script = regexp.MustCompile(`--from \S+`).ReplaceAllLiteralString(script, strings.Join(b.from, " "))
	cmd := exec.CommandContext(b.Ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = t.TempDir()
	cmd.Env = append(slices.Clone(b.env), "HOME="+cmd.Dir, "PATH="+filepath.Dir(fixture.Binary)+":"+tools+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// testCatWithDuckDB runs the manual's example.
func testCatWithDuckDB(t *testing.T, b *readBucket) {
	page, err := os.ReadFile("../../docs/read-bucket.md")
	example := regexp.MustCompile("(?s)## Query a topic with DuckDB.*?```sh\n(.*?)```").FindSubmatch(page)
	if example == nil {
		t.Fatalf("docs/read-bucket.md lacks the example: %v", err)
	}
	out := b.shell(t, strings.ReplaceAll(string(example[1]), " orders ", " plain "))
	for customer := range 3 {
		var count, total int
		for i := range 6000 {
			if (i%8 == 2 || i%8 == 3) && i%3 == customer {
				count, total = count+1, total+i
			}
		}
		if want := fmt.Sprintf("\n%c,%d,%d\n", 'a'+customer, count, total); !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

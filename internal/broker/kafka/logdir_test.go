package kafka

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"unicode/utf16"
)

// A plan is accepted as Kafka's tool writes it and as people save it: with other line endings,
// encodings and characters, or with the tool's complete output.
func TestReadReassignment(t *testing.T) {
	const plan = `{"version":1,"partitions":[{"topic":"a.b-c","partition":0,"replicas":[1,2],"log_dirs":["any","/data/2/"]},` +
		`{"topic":"x","partition":12,"replicas":[2,3],"log_dirs":["any","any"]},{"topic":"x","partition":3,"replicas":[1,3]}]}`
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(plan)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for name, content := range map[string]string{
		"as it is": plan, "a byte-order mark": "\ufeff" + plan, "UTF-16": string(wide), "Windows": strings.ReplaceAll(plan, ",", ",\r\n"),
		"other letters":     strings.NewReplacer("partitions", "Partitions", "topic", "Topic", "replicas", "REPLICAS").Replace(plan),
		"numbers in quotes": strings.NewReplacer(`"replicas":[2,3]`, `"replicas":["2","3"]`, `"partition":12`, `"partition":"12"`).Replace(plan),
		"all that was printed": `Current partition replica assignment` + "\n" + `{"version":1,"partitions":[{"topic":"old","partition":0,"replicas":[2]}]}` +
			"\n\nProposed partition reassignment configuration\n" + plan + "\n",
	} {
		file := filepath.Join(t.TempDir(), "plan.json")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := ReadReassignment(file)
		if want := map[string]string{"a.b-c-0": "/data/2", "x-12": ""}; err != nil || !maps.Equal(r.ForNode("2"), want) {
			t.Errorf("%s: %v, %v", name, r.ForNode("2"), err)
		}
	}
	for _, content := range []string{"", "{}", "[]", "partitions", `{"partitions":[]}`} {
		file := filepath.Join(t.TempDir(), "plan.json")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadReassignment(file); err == nil || !strings.Contains(err.Error(), file) {
			t.Errorf("%q: %v", content, err)
		}
	}
}

func TestNodeOf(t *testing.T) {
	for meta, want := range map[string]string{
		"version=1\nnode.id=7\n": "7", "version=0\nbroker.id=8\n": "8", "broker.id=8\nnode.id=7\n": "7", "version=1\n": "",
		"node.id=7\n# node.id=8\n": "7", "node.id = 7\r\n": "7",
	} {
		if got := NodeOf(ParseMeta([]byte(meta))); got != want {
			t.Errorf("the node id of %q is %q, want %q", meta, got, want)
		}
	}
}

func TestNodeIDReadsOnlyRegularFiles(t *testing.T) {
	const name = "/meta.properties"
	regular, link, fifo := t.TempDir(), t.TempDir(), t.TempDir()
	err := errors.Join(os.WriteFile(regular+name, []byte("node.id=7\n"), 0o644), os.Symlink(regular+name, link+name), syscall.Mkfifo(fifo+name, 0o644))
	if err != nil {
		t.Fatal(err)
	}

	for dir, want := range map[string]string{regular: "7", link: "", fifo: ""} {
		if id, err := NodeID(dir); id != want || (err == nil) != (want != "") {
			t.Errorf("got %q, %v, want %q", id, err, want)
		}
	}
}

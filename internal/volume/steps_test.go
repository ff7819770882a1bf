package volume

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const traceDir = "testdata/traces"

// notTraced are the durable steps that no traced operation reaches.
var notTraced = []string{
	"exchange:name", "exchange:tombstone", "keep:registry", "keep:tombstone", "rename:dir",
	"retire:registry", "rmdir:hidden", "root:attr", "unlink:record", "upload:tombstone",
	"plant:copy", "plant:copy-intent", // TestCrash of package attachdir crashes there

	// The steps of seeding make many files durable with one syncfs, which traces do not show.
	// TestSeedCrash crashes at each of these steps.
	"boot:planting", "hold:abort", "hold:adopt", "hold:intents", "hold:intents-gone", "hold:registry", "hold:tombstones",
	"plant:fresh", "plant:fresh-gone", "plant:make", "plant:note", "plant:recovery-points", "plant:rename", "plant:start", "plant:taken", "plant:uproot",
}

// Every durable step that the code names appears in a golden trace. Its order among the other steps
// is thus reviewed, and TestCrash can crash an operation there.
func TestEveryStepIsTraced(t *testing.T) {
	read := func(pattern string) (all string) {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatal(pattern, err)
		}
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			all += string(text)
		}
		return all
	}
	traces := read(traceDir + "/*.txt")
	var sources string
	for _, pkg := range []string{".", "disk", "reader", "manifest", "membership", "seed", "deletion", "ownership"} {
		sources += read(pkg + "/*.go")
	}
	for _, quoted := range regexp.MustCompile(`"[a-z]+:[a-z-]+"`).FindAllString(sources, -1) {
		step := strings.Trim(quoted, `"`)
		traced, known := strings.Contains(traces, "-- "+step+"\n"), slices.Contains(notTraced, step)
		if !traced && !known {
			t.Errorf("no trace has the step %s: add an operation that reaches it to tracedOperations", step)
		}
		if traced && known {
			t.Errorf("a trace has the step %s: take it out of notTraced", step)
		}
	}
}

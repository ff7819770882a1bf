//go:build system

package restore

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// Records that were not uploaded are reported by partition and offset. A partition that is complete
// or was empty is not reported.
func TestNotUploaded(t *testing.T) {
	b := lost(t, 2, time.Hour)
	b.PutManifests(map[string][]byte{watermarkFile: checkpointOf("a 0 95", "b 3 80", "c 1 7", "d 0 0")})
	want := []string{"a-0: offsets 80 to 94 at least were not uploaded", "c-1: no segment was uploaded, and the partition had offsets up to at least 6"}
	if got := mustLack(t, options(open(t, t.TempDir()), b)).Lost; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The high watermark of a deleted topic says nothing about the records of its successor.
func TestWatermarkOfDeletedTopic(t *testing.T) {
	const successor = "BBBBBBBBBBBBBBBBBBBBBQ"
	for _, whileDown := range []bool{false, true} {
		b, v, o, _ := group(t)
		v.Files[watermarkFile] = checkpointOf("t 0 95")
		v.Log("t-0").Upload(0, 10, 20)
		v.PutManifests()
		if whileDown {
			v = b.Replica("w", 2, time.Minute)
			o.TopicIDs = map[string]string{"t": successor}
		}
		v.Topic = successor
		v.Log("t-0").Upload(0, 5)
		if whileDown {
			v.PutManifests()
		}
		got := mustRun(t, o)
		namesOther := strings.Contains(strings.Join(got.Notes, "\n"), "--topic-id t="+catalogtest.TopicID)
		if got.Segments != 1 || len(got.Lost) > 0 || !namesOther {
			t.Errorf("recreated while the broker was down: %v; got %+v", whileDown, got)
		}
	}
}

// A partition that has nothing to restore is reported, even if the volume's own manifest is from
// before its first record.
func TestNothingToRestore(t *testing.T) {
	for watermark, want := range map[string]string{
		"t 0 0":  "t-0: records from offset 0 on, if there were any, were not uploaded",
		"t 0 25": "t-0: no segment was uploaded, and the partition had offsets up to at least 24",
	} {
		b, v, o, _ := group(t)
		v.Log("other-0").Upload(0, 10)
		v.Log("t-0")
		v.PutManifests()
		w := b.Replica("w", 2, time.Minute)
		w.Private, w.Files[watermarkFile] = true, checkpointOf(watermark)
		w.Log("t-0")
		w.PutManifests()
		if got := mustRun(t, o).Findings; len(got) != 2 || got[1].String() != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A partition that an older state keeps is reported only for offsets beyond its own. Records that
// were deleted since the snapshot stay deleted.
func TestOlderStateKeeps(t *testing.T) {
	const behind = "b-3: offsets 90 to 98 at least were not uploaded, and are beyond the high watermark of this older state"
	for _, tc := range []struct {
		name     string
		replaced bool   // whether a-0 is replaced
		mark     string // of b-3 in the store
		lost     []string
		start    string // of a-0 in the end
	}{
		{"nothing was written since", true, "b 3 90", nil, "a 0 50"},
		{"some was written since", true, "b 3 99", []string{behind}, "a 0 50"},
		{"nothing is replaced", false, "b 3 99", []string{behind}, "a 0 50"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := lost(t, 2, time.Hour)
			root, dir := restored(t, b, 2)
			for name, content := range map[string][]byte{watermarkFile: checkpointOf("a 0 80", "b 3 90"), logStartFile: checkpointOf("a 0 5", "b 3 10")} {
				if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if tc.replaced {
				b.Next("a-0")
			}
			b.PutManifests(map[string][]byte{watermarkFile: checkpointOf("a 0 80", tc.mark), logStartFile: checkpointOf("a 0 50", "b 3 10")})
			o := options(root, b)
			o.Explicit, o.TakeOver, o.Older = true, true, true
			if got := mustRun(t, o).Lost; !slices.Equal(got, tc.lost) {
				t.Errorf("lost %q, want %q", got, tc.lost)
			}
			if got, err := os.ReadFile(filepath.Join(dir, logStartFile)); !slices.Equal(got, checkpointOf(tc.start, "b 3 10")) {
				t.Errorf("the logs start at %q, %v", got, err)
			}
		})
	}
}

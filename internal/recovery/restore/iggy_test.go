//go:build system

package restore

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
)

// Each scenario leaves objects in the store that are not of the final log, or lacks some in its
// manifests. The restore gives exactly the final log.
func TestIggyScenarios(t *testing.T) {
	const at = iggyPartition
	for name, scenario := range map[string]func(n *node){
		"uploads after the manifest":       func(n *node) { n.describe(false); n.upload(at, 2) },
		"restarted":                        func(n *node) { n.describe(false); n.restart(at); n.describe(false) },
		"restarted, then a shorter log":    func(n *node) { n.restart(at); n.upload(at, 1); n.describe(false) },
		"restarted, uploads after that":    func(n *node) { n.describe(false); n.restart(at); n.describe(false); n.upload(at, 2) },
		"topic number reused":              func(n *node) { n.describe(false); n.create(at); n.upload(at, 1); n.describe(false) },
		"topic number reused, still empty": func(n *node) { n.describe(false); n.create(at); n.describe(false) },
		"topic deleted": func(n *node) {
			n.create(iggyOther)
			n.upload(iggyOther, 1)
			delete(n.logs, iggyOther)
			n.describe(false)
		},
		"retention":               func(n *node) { n.logs[at].records = n.logs[at].records[2:]; n.describe(false) },
		"retention of everything": func(n *node) { n.describe(false); n.logs[at].records = nil; n.describe(false) },
		"clock set back":          func(n *node) { *n.clock = n.clock.Add(-1e9); n.upload(at, 2); n.describe(false) },
		"lost index":              func(n *node) { n.describe(false); n.remove(n.key(at, 1, ".index")) },
		"continued after --gaps cut": func(n *node) {
			l := n.logs[at]
			n.upload(at, 3)
			l.records, l.next = l.records[:3], 3*perSegment
			n.upload(at, 1)
			n.describe(false)
		},
		"fenced, and the files moved back": func(n *node) {
			n.fenceAndReturn(at, 5)
			n.upload(at, 1)
			n.describe(false)
			n.upload(at, 2)
		},
		"fenced after retention, and the files moved back": func(n *node) {
			n.logs[at].records = n.logs[at].records[2:]
			n.fenceAndReturn(at, 1)
			n.describe(false)
		},
		"anchor and consumer offsets": func(n *node) {
			n.logs[at].next = 100
			n.logs[at].files = map[string][]byte{iggy.AnchorName(100): []byte("anchor"), "offsets/groups/7": []byte("offset")}
			n.upload(at, 1)
			n.describe(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, dir := newNode(t), t.TempDir()
			n.upload(at, 3)
			scenario(n)
			mustRun(t, n.options(t, dir))
			n.wantAll(t, dir)
		})
		t.Run(name+", older", func(t *testing.T) {
			n, dir := newNode(t), t.TempDir()
			n.upload(at, 3)
			n.describe(false)
			o := n.options(t, dir)
			mustRun(t, o)
			scenario(n)
			o.Older = true
			mustRun(t, o)
			n.wantAll(t, dir)
		})
	}
}

// What the metadata in the store does not know of stops its partition until --gaps decides. The
// deleted messages do not come back either way.
func TestIggyChangedAfterManifest(t *testing.T) {
	for name, change := range map[string]func(n *node) string{
		"restarted": func(n *node) string { n.restart(iggyPartition); return iggyPartition },
		"recreated": func(n *node) string { n.create(iggyPartition); return iggyPartition },
		"created": func(n *node) string {
			n.create("streams/0/topics/3/partitions/0")
			return "streams/0/topics/3/partitions/0"
		},
	} {
		for _, gaps := range []Gaps{TruncateAtGaps, KeepGaps} {
			t.Run(name, func(t *testing.T) {
				n, dir := newNode(t), t.TempDir()
				n.create(iggyOther)
				n.upload(iggyPartition, 3)
				n.describe(false)
				at := change(n)
				n.upload(at, 2)
				o := n.options(t, dir)
				if got, err := Run(t.Context(), o); !errors.Is(err, ErrIncomplete) || !slices.Equal(got.Stopped, []string{at}) || strings.Contains(kinds(got), "gap") {
					t.Fatalf("%+v, %v", got, err)
				}
				o.Gaps = gaps
				mustRun(t, o)
				if at != iggyPartition && gaps == KeepGaps {
					n.want(t, dir, at+".fenced.0", n.logs[at].records, 2*perSegment)
					if _, err := os.Stat(filepath.Join(dir, at)); err == nil {
						t.Error("a new topic would inherit the partition")
					}
				} else {
					n.want(t, dir, iggyOther, nil, 0)
					if gaps == KeepGaps {
						n.want(t, dir, at, n.logs[at].records, 2*perSegment)
					} else {
						n.want(t, dir, at, nil, 0)
					}
				}
			})
		}
	}
}

// Iggy refuses a log with a gap, so the restored log is the part before it or after it.
func TestIggyGap(t *testing.T) {
	for name, damage := range map[string]func(n *node){
		"missing": func(n *node) { n.remove(n.key(iggyPartition, 1, ".log")) },
		"no anchor": func(n *node) {
			n.remove(n.key(iggyPartition, 1, ".log"))
			l := n.logs[iggyPartition]
			l.records = slices.Delete(slices.Clone(l.records), 1, 2)
			n.describe(false)
		},
	} {
		for _, gaps := range []Gaps{RefuseGaps, TruncateAtGaps, KeepGaps} {
			t.Run(name, func(t *testing.T) {
				n, dir := newNode(t), t.TempDir()
				n.upload(iggyPartition, 4)
				n.describe(false)
				markers := n.logs[iggyPartition].records
				damage(n)
				o := n.options(t, dir)
				o.Gaps = gaps
				got, err := Run(t.Context(), o)
				if (err != nil) != (gaps == RefuseGaps) || !strings.Contains(kinds(got), "gap") {
					t.Fatalf("%+v, %v", got, err)
				}
				if gaps == TruncateAtGaps {
					n.want(t, dir, iggyPartition, markers[:1], perSegment)
				} else if gaps == KeepGaps {
					n.want(t, dir, iggyPartition, markers[2:], 4*perSegment)
				}
			})
		}
	}
}

// The log ends before an upload that a later one has overtaken, even with --gaps keep.
func TestIggyUnfinishedUpload(t *testing.T) {
	for _, gaps := range []Gaps{RefuseGaps, KeepGaps} {
		n, dir := newNode(t), t.TempDir()
		n.upload(iggyPartition, 1)
		n.describe(false)
		n.Metadata = map[string]string{bucket.UploadedBelowKey: "0"}
		n.upload(iggyPartition, 2)
		n.remove(n.key(iggyPartition, 1, ".log"))
		o := n.options(t, dir)
		o.Gaps = gaps
		if got, err := Run(t.Context(), o); err != nil || strings.Contains(kinds(got), "gap") {
			t.Fatalf("%+v, %v", got, err)
		}
		n.want(t, dir, iggyPartition, n.logs[iggyPartition].records[:1], perSegment)
	}
}

// A volume with a common segment is a replica: it extends the log and raises its start. Another
// server with the same paths is ignored.
func TestIggyReplicas(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	other := func(name string) *node {
		one := &node{Bucket: n.Bucket, t: t, name: name, clock: n.clock, logs: map[string]*nodeLog{}}
		one.create(iggyPartition)
		return one
	}
	replica, unrelated := other("replica"), other("unrelated")
	n.upload(iggyPartition, 3, replica)
	n.describe(false)
	replica.upload(iggyPartition, 2)
	l := replica.logs[iggyPartition]
	l.records = l.records[1:]
	replica.describe(false)
	unrelated.upload(iggyPartition, 7)
	unrelated.describe(false)
	mustRun(t, n.options(t, dir))
	n.want(t, dir, iggyPartition, l.records, l.next)
}

// A manifest of the old format has no metadata. The partitions are restored, and the result says
// what is missing.
func TestIggyReleased(t *testing.T) {
	for _, manifests := range []bool{true, false} {
		n, dir := newNode(t), t.TempDir()
		n.upload(iggyPartition, 3)
		n.restart(iggyPartition)
		n.upload(iggyPartition, 1)
		if manifests {
			n.describe(true)
		}
		n.upload(iggyPartition, 1)
		got, err := Run(t.Context(), n.options(t, dir))
		if !errors.Is(err, ErrIncomplete) || !got.NoMetadata || !strings.Contains(got.Notes[0], "copy metadata/") {
			t.Errorf("%+v, %v", got, err)
		}
		n.want(t, dir, iggyPartition, n.logs[iggyPartition].records, 2*perSegment)
	}
}

// --older changes nothing in a directory whose offsets restarted after the last manifest.
func TestIggyNewerDirectoryStays(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	n.describe(false)
	o := n.options(t, dir)
	mustRun(t, o)
	n.create(iggyOther)
	n.upload(iggyPartition, 2)
	n.describe(false)
	n.restart(iggyPartition)
	err := errors.Join(os.WriteFile(filepath.Join(dir, "metadata/journal.wal"), n.journal(), 0o644),
		os.WriteFile(filepath.Join(dir, iggyPartition, backing.SegmentName(0)), segmenttest.IggyBatch(0, n.tick(), [][]byte{{1}}), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	before := filesOf(t, dir)
	o.Older = true
	got := mustRun(t, o)
	if diff := cmp.Diff(before, filesOf(t, dir)); diff != "" || kinds(got) != "[left_out]" {
		t.Errorf("%+v\n%s", got, diff)
	}
}

// After a kill at any step of --older, the next run gives the same directory. One partition stays
// and loses a segment, one is replaced, one is new and one is removed.
func TestIggyCrashes(t *testing.T) {
	const added, removed = "streams/1/topics/0/partitions/0", "streams/0/topics/3/partitions/0"
	lay := func(t *testing.T) (*node, Options, string) {
		n, dir := newNode(t), t.TempDir()
		n.create(iggyOther)
		n.create(removed)
		n.upload(iggyPartition, 2)
		n.upload(removed, 1)
		n.describe(false)
		o := n.options(t, dir)
		mustRun(t, o)
		n.remove(n.key(removed, 0, ".log"))
		delete(n.logs, removed)
		n.create(added)
		n.upload(iggyOther, 1)
		n.logs[iggyPartition].records = n.logs[iggyPartition].records[1:]
		n.describe(false)
		o.Older = true
		return n, o, dir
	}
	_, o, _ := lay(t)
	var points []string
	o.Step = func(name string) { points = append(points, name) }
	mustRun(t, o)
	for _, point := range points[slices.Index(points, "plant"):slices.Index(points, "finish:sync:done")] {
		if strings.HasSuffix(point, ":done") { // the next point has the same state
			continue
		}
		t.Run(point, func(t *testing.T) {
			n, o, dir := lay(t)
			crashAt(t, o, point)
			if backing.ReadJournal(o.Root, &struct{}{}) == nil {
				t.Error("1cef9b6 would read the journal, and finish the restore")
			}
			o.Older = false // the journal has it
			mustRun(t, o)
			n.wantAll(t, dir)
		})
	}
}

// A container lacks CAP_LINUX_IMMUTABLE by default. The restore then finishes with a warning.
func TestIggyWithoutImmutableAttribute(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	n.upload(iggyPartition, 1)
	n.describe(false)
	o := n.options(t, dir)
	runtime.LockOSThread() // never unlocked, so that the thread ends with the test
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	err := unix.Capget(&header, &caps[0])
	caps[0].Effective &^= 1 << unix.CAP_LINUX_IMMUTABLE
	if err := errors.Join(err, unix.Capset(&header, &caps[0])); err != nil {
		t.Fatal(err)
	}
	if got := mustRunAlone(t, o); !strings.Contains(strings.Join(got.Notes, "\n"), "CAP_LINUX_IMMUTABLE") {
		t.Errorf("the notes do not warn: %q", got.Notes)
	}
	n.wantAll(t, dir)
}

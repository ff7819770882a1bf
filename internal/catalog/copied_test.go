package catalog

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// withCopy gives v a compacted log of the offsets 0 to 79. It returns the log of w, which Kafka has
// copied from a leader that had only the offsets 30 and 70 to 79 left, and a function that uploads it.
func withCopy(t *testing.T) (g backedUp, copied *catalogtest.Log, upload func()) {
	g = newBackedUp(t)
	g.v.Log("t-0", epoch{0, 0}, epoch{1, 20}, epoch{2, 50}).Upload(0, 80).Compacted = true
	g.v.PutManifests()
	copied = g.w.Log("t-0", epoch{1, 30}, epoch{2, 70})
	copied.Compacted = true
	copied.Sparse = true
	return g, copied, func() { copied.Store(0, 79, slices.Concat(copied.Batches(30, 31), copied.Batches(70, 80)), nil) }
}

// The leader epochs of a copy begin at the records that the log cleaner has left.
func TestCopyOfCompactedLog(t *testing.T) {
	for name, build := range map[string]func(g backedUp, copied *catalogtest.Log, upload func()){
		"its manifests are current": func(g backedUp, _ *catalogtest.Log, upload func()) {
			upload()
			g.w.PutManifests()
		},
		"no manifest names its upload": func(g backedUp, _ *catalogtest.Log, upload func()) {
			g.w.PutManifests()
			upload()
		},
		"its volume manifest is from before the copy": func(g backedUp, copied *catalogtest.Log, upload func()) {
			key := bucket.VolumeManifestKey(catalogtest.Prefix, "w")
			epochs := copied.Epochs
			copied.Epochs = nil
			g.w.PutManifests()
			empty, _ := g.b.Bytes(key)
			copied.Epochs = epochs
			upload()
			g.w.PutManifests()
			g.b.Object(key, empty, nil)
		},
		"it is on the new disk of the same broker": func(g backedUp, _ *catalogtest.Log, _ func()) {
			fresh := g.b.Replica("fresh", 1, 0)
			l := fresh.Log("t-0", epoch{1, 30}, epoch{2, 70})
			l.Compacted = true
			l.Store(0, 79, l.Batches(70, 80), nil)
			fresh.PutManifests()
		},
	} {
		t.Run(name, func(t *testing.T) {
			g, copied, upload := withCopy(t)
			build(g, copied, upload)
			for i, q := range []query{{}, {start: new(uint64(0)), keepStart: true}, {includeRemoved: true}} {
				if l := g.past(q); len(l.Findings()) > 0 || l.Start != 0 || l.End() != 80 {
					t.Errorf("query %d: got %s with %v", i, summarize(l), l.Findings())
				}
			}
		})
	}
}

// The tail of a copy continues the log, unless the copy has diverged after the last common epoch.
func TestTailOfCopiedLog(t *testing.T) {
	for diverged, want := range map[bool]uint64{false: 90, true: 85} {
		g, copied, upload := withCopy(t)
		upload()
		copied.Tail(80, 85, 90)
		if diverged {
			original := g.v.Logs["t-0"]
			original.Epochs = append(original.Epochs, epoch{3, 85})
		}
		g.publish()

		l := g.past(query{})
		if l.End() != want {
			t.Errorf("got %s with %v, want the end %d", tailSummary(l), l.Findings(), want)
		}
		if at, _ := l.Kafka().DivergesAt([]byte("0\n2\n1 30\n2 70\n")); (at == Unbounded) == diverged {
			t.Errorf("diverged is %t, and the copy diverges at %d", diverged, at)
		}
	}
}

// If the replica's first segment begins after the log start, the cleaner does not explain its epochs.
func TestDeletionInCompactedLog(t *testing.T) {
	g, copied, _ := withCopy(t)
	g.w.PutManifests()
	copied.Store(25, 79, slices.Concat(copied.Batches(30, 31), copied.Batches(70, 80)), nil)
	if got, want := summarize(g.past(query{})), "start 0: 0-79@2 [unknown_start 0-29]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A copy of a disk has its original's epochs, so the log cleaner does not explain a difference.
func TestCompactedLogOnCopiedDisk(t *testing.T) {
	g, _, _ := withCopy(t)
	clone := g.b.Replica("clone", 1, dead)
	clone.Files = g.v.Files
	clone.Log("t-0", epoch{0, 0}, epoch{1, 20}, epoch{2, 70}).Upload(0, 90).Compacted = true
	clone.PutManifests()

	if got := summarize(g.past(query{})); !strings.Contains(got, "conflict 50-") {
		t.Errorf("got %s, want a conflict from offset 50 on", got)
	}
}

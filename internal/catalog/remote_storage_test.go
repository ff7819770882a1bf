package catalog

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// remoteLog adds t-0 with the offsets from first to 39, as a topic of Kafka's own tiered storage
// whose log start offset is 0.
func (g backedUp) remoteLog(first uint64) *catalogtest.Log {
	l := g.v.Log("t-0").Upload(first, 20, 30, 40)
	l.RemoteStorage = true
	l.Start = first
	g.v.Files[bucket.LogStartFile] = []byte("0\n1\nt 0 0\n")
	return l
}

// wantRemote checks that the offsets below end, and no others, are reported as remote.
func (g backedUp) wantRemote(l *Reader, end uint64) {
	g.Helper()
	var got uint64
	for _, f := range l.Findings() {
		if f.Kind == RemoteStorage && f.From == 0 {
			got = f.To + 1
		}
	}
	if got != end || (l.Kafka().RemoteStart != nil) != (end > 0) {
		g.Errorf("got %s, want the offsets below %d to be remote", summarize(l), end)
	}
}

// The history has segments that Kafka has removed only from the log directory.
func TestRemoteStorageWithHistory(t *testing.T) {
	for _, first := range []uint64{0, 10} {
		g := newBackedUp(t)
		g.remoteLog(first).Remove(30, 0)
		g.publish()
		plain := g.past(query{})
		g.wantRemote(plain, 30)
		text := plain.Findings()[0].Text
		if !strings.Contains(text, "--include-removed") || strings.Contains(text, "only") {
			t.Errorf("the finding hides the history: %s", text)
		}
		g.wantRemote(g.past(query{includeRemoved: true}), first)
		g.wantRemote(g.past(query{start: &first, keepStart: true}), first)

		losses := Losses(g.past(query{start: new(uint64(0)), keepStart: true}).Findings())
		explained := slices.ContainsFunc(losses, func(f Finding) bool {
			return strings.Contains(f.Text, "own remote storage")
		})
		if explained != (first > 0) {
			t.Errorf("the history begins at %d, and the whole log has the losses %v", first, losses)
		}
	}
}

// A history manifest reaches the store up to an interval before the other manifests.
func TestRemoteStorageRightAfterARemoval(t *testing.T) {
	for _, first := range []uint64{0, 10} {
		g := newBackedUp(t)
		written := g.remoteLog(first)
		g.publish()
		written.Remove(30, 0)
		l := g.log()
		g.wantRemote(l, 30)
		if got := string(l.Kafka().Files()[bucket.LeaderEpochFile]); got != "0\n1\n0 0\n" {
			t.Errorf("the leader epochs do not reach the remote segments: %q", got)
		}
		if entry, needed := l.Kafka().CheckpointEntry(20); entry != 0 || !needed {
			t.Errorf("the log start offset is %d (needed: %t)", entry, needed)
		}
	}
}

// Without Kafka's checkpoint, a reader is warned, but a new directory gets no guessed entry.
func TestRemoteStorageBeforeTheCheckpoint(t *testing.T) {
	g := newBackedUp(t)
	written := g.remoteLog(10)
	delete(g.v.Files, bucket.LogStartFile)
	g.publish()
	g.wantRemote(g.log(), 0)

	g.w.Log(RemoteLogMetadata + "-0")
	g.publish()
	l := g.log()
	g.wantRemote(l, 10)
	_, needed := l.Kafka().CheckpointEntry(5)
	if _, known := l.Kafka().StartOffset(); known || needed {
		t.Errorf("the log start offset is known: %t, and gets an entry: %t", known, needed)
	}

	// An ordinary topic looks the same at the moment of a removal, because its epoch file lags.
	written.Remove(20, 0)
	g.wantRemote(g.log(), 0)
}

// The first local offset can come from a source without leader epochs: a follower that has just begun
// its log again, or an earlier restore.
func TestRemoteStorageWithoutEpochsAtTheStart(t *testing.T) {
	g := newBackedUp(t)
	g.remoteLog(10)
	g.publish()
	g.wantRemote(g.past(query{start: new(uint64(30))}), 30)

	follower := g.w.Log("t-0")
	follower.Start = 30
	follower.Epochs = nil
	g.publish()
	g.wantRemote(g.log(), 30)
}

// Retention removes the segment in which DeleteRecords had ended, and the epoch file lags.
func TestOrdinaryLogRightAfterARemoval(t *testing.T) {
	g := newBackedUp(t)
	written := g.remoteLog(10)
	written.Epochs = [][2]uint64{{0, 15}}
	g.v.Files[bucket.LogStartFile] = []byte("0\n1\nt 0 15\n")
	g.publish()
	written.Remove(30, 0)
	g.wantRemote(g.log(), 0)
}

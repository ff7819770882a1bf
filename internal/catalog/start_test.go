package catalog

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// If the volume manifest that has a DeleteRecords call is lost or outdated, the leader epochs in the
// partition's manifest still show the call.
func TestStartOnlyInPartitionManifest(t *testing.T) {
	const hinted = "start 0: 0-9 10-19 [unknown_start 0-5]"
	for name, tc := range map[string]struct{ volume, damage, want string }{
		"the own manifest is outdated":     {"v", "outdated", hinted},
		"a replica's manifest is outdated": {"w", "outdated", hinted},
		"a replica's manifest is lost":     {"w", "lost", hinted},
		"only the epoch file was deleted":  {"w", "", "start 0: 0-9 10-19"},
	} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			replicas := map[string]*catalogtest.Replica{"v": b.Replica("v", 1, dead), "w": b.Replica("w", 2, dead)}
			for _, r := range replicas {
				r.Log("t-0").Upload(0, 10, 20)
				r.PutManifests()
			}
			key := bucket.VolumeManifestKey(catalogtest.Prefix, tc.volume)
			before, _ := b.Bytes(key)
			replicas[tc.volume].Logs["t-0"].Epochs = []epoch{{0, 6}}
			replicas[tc.volume].PutManifests()
			switch tc.damage {
			case "outdated":
				b.Object(key, before, nil)
			case "lost":
				if err := b.Delete(t.Context(), key); err != nil {
					t.Fatal(err)
				}
			}
			if got := summarize(read(t, b).Logs[0]); got != tc.want {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}

// After an unclean election and a DeleteRecords call, the metadata of the new leader's first upload
// has its epoch only from the log start offset on. Its batches show that the election came earlier.
func TestEpochsTrimmedInsideUpload(t *testing.T) {
	b := catalogtest.New(t)
	v, w := b.Replica("v", 1, dead), b.Replica("w", 2, dead)
	w.Log("t-0").Upload(0, 10, 21)
	w.PutManifests()
	l := v.Log("t-0").Upload(0, 10)
	v.PutManifests()
	l.Epochs = []epoch{{0, 0}, {1, 17}}
	content := l.Batches(20, 30)
	l.Epochs = []epoch{{1, 22}}
	l.Store(20, 29, content, nil)
	const want = "start 0: 0-9 20-29@1 [unknown_start 0-19] [unknown_start 0-21] [gap 10-19]"
	if got := summarize(read(t, b).Logs[0]); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Retention has deleted the new leader's first records, so its upload has its epoch only from its own
// base offset on. The old leader's truncated records end exactly there.
func TestEpochsTrimmedBeforeUpload(t *testing.T) {
	for described, want := range map[bool]string{
		false: "start 0: 0-9 10-19 20-29@1 [unknown_start 0-19]",
		true:  "start 0: 0-9 10-19 20-29@1",
	} {
		b := catalogtest.New(t)
		v, w := b.Replica("v", 1, dead), b.Replica("w", 2, dead)
		w.Log("t-0").Upload(0, 10, 20)
		w.PutManifests()
		l := v.Log("t-0").Upload(0, 10)
		if described { // a clean election at the same offset
			l.Epochs = []epoch{{0, 0}, {1, 20}}
		}
		v.PutManifests()
		l.Epochs = []epoch{{1, 20}}
		l.Upload(20, 30)
		if got := summarize(read(t, b).Logs[0]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// A partition that is newer than all manifests gets its lost first segment from the private objects
// of another volume.
func TestPrivateCopyOfNewPartition(t *testing.T) {
	b := catalogtest.New(t)
	v, w := b.Replica("v", 1, dead), b.Replica("w", 2, dead)
	v.Private, w.Private = true, true
	v.PutManifests()
	w.PutManifests()
	w.Log("t-0").Upload(0, 10, 20)
	lose(t, b, v.Log("t-0").Upload(0, 10, 20), 0)
	const want = "start 0: 0-9<w 10-19 [unknown_start 0-]"
	if got := summarize(read(t, b).Logs[0]); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A replica's epochs begin at its log start offset, but its pieces may begin earlier.
func TestDivergenceAmongDeletedRecords(t *testing.T) {
	trimmed := kafka.Epochs{{Epoch: 1, Start: 7}}
	for _, tc := range []struct {
		other kafka.Epochs
		want  uint64
	}{
		{kafka.Epochs{{Epoch: 0, Start: 0}, {Epoch: 2, Start: 3}}, 3},
		{kafka.Epochs{{Epoch: 0, Start: 0}, {Epoch: 2, Start: 7}}, 7},
		{kafka.Epochs{{Epoch: 0, Start: 0}, {Epoch: 1, Start: 3}}, math.MaxUint64},
	} {
		forward := trimmed.DivergesAt(tc.other)
		backward := tc.other.DivergesAt(trimmed)
		if forward != tc.want || backward != tc.want {
			t.Errorf("%v: got %d and %d, want %d", tc.other, forward, backward, tc.want)
		}
	}
}

// A leader deletes records before it has written any in its epoch, and the next leader continues at
// the same offset. The deleted records may also have been those of a diverged log.
func TestStartInEpochWithoutRecords(t *testing.T) {
	for trimmed, want := range map[bool]string{
		false: "start 0: 0-9 10-19@2 [unknown_start 0-14]",
		true:  "start 15: 10-19@2",
	} {
		b := catalogtest.New(t)
		v, w := b.Replica("v", 1, dead), b.Replica("w", 2, dead)
		deleted := w.Log("t-0", epoch{1, 15})
		deleted.Start = 15
		w.PutManifests()
		l := v.Log("t-0").Upload(0, 10)
		v.PutManifests()
		l.Epochs = []epoch{{0, 0}, {2, 15}}
		content := l.Batches(10, 20)
		if trimmed {
			l.Epochs = l.Epochs[1:]
		}
		l.Store(10, 19, content, nil)
		if got := summarize(read(t, b).Logs[0]); got != want {
			t.Errorf("trimmed is %t: got %s, want %s", trimmed, got, want)
		}
	}
}

// The log start in a final manifest may be derived from the leader epochs, or be only the local one.
// Only the entry from Kafka's checkpoint applies to other replicas.
func TestStartOfRemovedReplica(t *testing.T) {
	for checkpointed, want := range map[*uint64]uint64{nil: 0, new(uint64(10)): 10} {
		g := newBackedUp(t)
		g.v.Log("t-0").Upload(0, 10, 20, 30)
		g.publish()
		files := map[string][]byte{
			bucket.TopicFile:       []byte("version: 0\ntopic_id: " + g.w.Topic),
			bucket.LeaderEpochFile: []byte("0\n1\n0 20\n"),
		}
		final, err := bucket.EncodeManifest(bucket.FinalManifest{
			Removed: time.Now(), Moved: true, LogStart: 20, Checkpointed: checkpointed, Manifest: bucket.Manifest{Path: "t-0", Files: files},
		})
		g.must(err)
		g.b.Object(bucket.FinalManifestKey(catalogtest.Prefix, "w", marker.NewIncarnation()), final, nil)
		if l := g.log(); l.Start != want {
			t.Errorf("got %s, want the start %d", summarize(l), want)
		}
	}
}

// An empty replica is ahead of a stale one, which has only a tail and wrote its manifests later.
func TestDoubtfulStartOfTail(t *testing.T) {
	g := newBackedUp(t)
	emptied := g.w.Log("t-0")
	emptied.Start = 20
	emptied.Epochs = nil
	g.w.PutManifests()
	g.v.Log("t-0").Tail(0, 10, 20)
	g.v.PutManifests()
	g.v.Backup()
	l := g.log()
	warned := slices.ContainsFunc(l.Findings(), func(f Finding) bool { return f.Kind == UnknownStart })
	if l.Start != 20 && !warned {
		t.Errorf("deleted records come back without a finding: %s", summarize(l))
	}
}

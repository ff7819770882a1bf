//go:build system

package restore

import (
	"errors"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A heartbeat does not show that a replica has survived. Its disk may have been lost minutes ago, or it
// may be a restored one. If the shorter log then leads, the other replica truncates the only copy.
func TestRecordsOfAMountedVolumeAreRestored(t *testing.T) {
	for name, c := range map[string]struct {
		compacted bool
		bounds    []uint64 // of the other replica's segments
		local     []uint64 // the base offsets of the downloaded segments
	}{
		"same boundaries":  {false, []uint64{0, 10, 20, 30}, []uint64{10, 20}},
		"other boundaries": {false, []uint64{0, 15, 30}, []uint64{10, 15}},
		"compacted":        {true, []uint64{0, 15, 30}, []uint64{0, 15}},
	} {
		t.Run(name, func(t *testing.T) {
			b, v, o, dir := group(t)
			w := b.Replica("w", 2, time.Minute)
			v.Private, w.Private = true, true
			v.Log("t-0").Upload(0, 10).Compacted = c.compacted
			other := w.Log("t-0").Upload(c.bounds...)
			other.Compacted = c.compacted
			v.PutManifests()
			w.PutManifests()

			mustRun(t, o)

			var downloaded string
			for _, start := range c.local {
				downloaded += content(t, dir, "t-0", backing.SegmentName(start))
			}
			if downloaded != string(other.Batches(c.local[0], 30)) {
				t.Errorf("the local segments lack offsets from %d to 29", c.local[0])
			}
		})
	}
}

// Without the mounted volume, this hole is a gap. Only the operator knows whether a replica has survived.
func TestHoleBesideAMountedVolume(t *testing.T) {
	for gaps, want := range map[Gaps]error{RefuseGaps: ErrIncomplete, KeepGaps: ErrIncomplete, TruncateAtGaps: nil} {
		b, v, o, _ := group(t)
		w := b.Replica("w", 2, time.Minute)
		v.Log("t-0").Upload(0, 10).Upload(20, 30)
		w.Log("t-0").Upload(0, 10)
		v.PutManifests()
		w.PutManifests()
		o.Gaps = gaps

		result, err := runAsPredicted(t, o)

		if !errors.Is(err, want) || result.Segments != 1 || len(findings(result, catalog.Pending)) != 1 {
			t.Errorf("policy %d: %d segments, %v, %v", gaps, result.Segments, result.Findings, err)
		}
	}
}

// Uploads finish in any order, so such a hole is no loss of the store, whichever volumes are mounted.
func TestUnfinishedUploadBesideAMountedVolume(t *testing.T) {
	b, v, o, _ := group(t)
	w := b.Replica("w", 2, time.Minute)
	l := v.Log("t-0").Upload(0, 10)
	b.Metadata = map[string]string{bucket.UploadedBelowKey: "10"}
	l.Upload(20, 30)
	w.Log("t-0").Upload(0, 10)
	v.PutManifests()
	w.PutManifests()

	if result := mustRun(t, o); result.Segments != 1 || len(findings(result, catalog.NotUploaded)) == 0 {
		t.Errorf("%+v", result)
	}
}

// The replicas share the work of the backup, so any of their indexes may have had the newest records.
func TestDamagedTailIndexIsIncomplete(t *testing.T) {
	for damaged, want := range map[string]error{"v": ErrIncomplete, "replica": ErrIncomplete, "unrelated": nil} {
		b, v, o, _ := group(t)
		replica, unrelated := b.Replica("replica", 2, time.Hour), b.Replica("unrelated", 3, time.Hour)
		v.Log("t-0").Upload(0, 10).Tail(10, 12)
		replica.Log("t-0").Upload(0, 10).Tail(12, 15)
		unrelated.Log("other-0").Upload(0, 10).Tail(10, 12)
		for _, r := range []*catalogtest.Replica{v, replica, unrelated} {
			r.PutManifests()
			if index, _ := r.Backup(); r.Name == damaged {
				b.Corrupt(index, func(data []byte) []byte { return data[:len(data)/2] })
			}
		}
		o.Gaps = KeepGaps

		if result, err := runAsPredicted(t, o); !errors.Is(err, want) || result.Partitions != 1 {
			t.Errorf("with a damaged index of %s: %d partitions, %v", damaged, result.Partitions, err)
		}
	}
}

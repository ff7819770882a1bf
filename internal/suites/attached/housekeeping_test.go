//go:build system

package attached

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
)

// referrer returns the author of a marker's reference, or the zero value if there is no reference.
func (b *broker) referrer(rec marker.Marker) share.Referrer {
	ref, _ := b.w.store.Bytes(bucket.Stem(b.Sweeper.View().Registry()[rec.Incarnation].Stem(rec)).Ref(rec.RefID))
	return share.ReferrerOf(ref)
}

// Segment 0 is deleted, and the marker of segment 30 has disappeared.
func TestMissingSegmentBlocksDeletions(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		_, all := b.segments(name)
		b.Close()
		dir := filepath.Join(b.Dir, name)
		tombstone := filepath.Join(b.Dir, backing.StateDir, backing.TombstonesDir, backing.UploadFile(all[0].Record))
		w.must(os.Rename(filepath.Join(dir, backing.RemoteName(backing.SegmentName(0))), tombstone))
		w.must(os.Remove(filepath.Join(dir, "00000000000000000000.index")))
		w.must(os.Remove(filepath.Join(dir, backing.RemoteName(backing.SegmentName(30)))))
		b.open()
		due, _ := b.Deletions.Due(time.Now().Add(24*time.Hour), 10)
		_, err := b.Collector.Collect(w.Context(), due)
		if len(due) != 1 || err != nil || b.referrer(all[0].Record).Shift != shift {
			w.Errorf("%d tombstones were due, %v; the reference is %+v", len(due), err, b.referrer(all[0].Record))
		}
	})
}

func TestSweepUploadsALocalSegmentAgain(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		b.rehydrate(name)
		_, all := b.segments(name)
		if again, err := b.Sweeper.View().DiscardUpload(all[0].Record); !again || err != nil || all[0].File.State() != volume.Local {
			w.Errorf("%v, %v; the segment is %v", again, err, all[0].File.State())
		}
	})
}

func TestRenewalKeepsTheShift(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		_, before := b.segments(name)
		w.must(b.Disk.Housekeeping.Update(func(h *backing.Housekeeping) { h.Renew = true }))
		b.open()
		w.must(b.Renewer.Renew(w.Context()))
		_, after := b.segments(name)
		for i, s := range after {
			if by := b.referrer(s.Record); s.Record.RefID == before[i].Record.RefID || by.Shift != shift {
				w.Errorf("segment %d has the reference %v, %+v", i, s.Record.RefID, by)
			}
		}
		b.serves(name, shift)
	})
}

// Prefetches and `tierfs cache warm` fill the cache under the key that reads use.
func TestPrefetchedBytesAreShifted(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		_, all := b.segments(name)
		for _, s := range all {
			target, _, err := s.CachePlace(time.Time{})
			w.must(err)
			if keys, err := s.CacheKeys(); err != nil || !slices.Contains(keys, target.Object.Key) {
				w.Errorf("%s is not among %v, %v", target.Object.Key, keys, err)
			}
			w.must(b.cache.Prefetch(w.Context(), target.Object, 0, target.Object.Size))
		}
		w.delete("_shared/")
		b.serves(name, shift)
	})
}

// The daemon died after the broker had deleted segment 0, and before it had deleted the index.
func TestDeletedSegmentIsNoHole(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		_, all := b.segments(name)
		b.Close()
		dir := filepath.Join(b.Dir, name)
		tombstone := filepath.Join(b.Dir, backing.StateDir, backing.TombstonesDir, backing.UploadFile(all[0].Record))
		w.must(os.Rename(filepath.Join(dir, backing.RemoteName(backing.SegmentName(0))), tombstone))
		b.open()
		if p, _ := b.Table.PartitionOf(name); len(p.Holes()) > 0 {
			w.Errorf("got the holes %v", p.Holes())
		}
	})
}

//go:build ci

package deleted

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/mountstatus"
	"github.com/tierfs/tierfs/internal/objstore"
)

// publish writes the sizes of the mount's status summary.
func (b *broker) publish() {
	id := b.volume.Owner.Identity()
	s := &summary.Summary{VolumeID: id.ID, Epoch: id.Epoch, Uploads: mountstatus.SampleUploads(b.volume)}
	s.Tails = b.backup.Status().StoredBytes
	b.must(summary.Write(b.t.Context(), bucket.Plain(b.store), prefix, b.name, s))
}

// listSizes sums up the objects by kind. A segment is a removed one unless a manifest names it.
func (w *world) listSizes() (sizes summary.Sizes) {
	c := w.catalog()
	named := map[string]bool{}
	for _, v := range c.Volumes() {
		_, err := c.EachNamed(w.t.Context(), v, func(n catalog.Named) { named[n.Stem+".log"] = true })
		w.must(err)
	}
	w.must(bucket.PagerBelow(w.store, prefix).Each(w.t.Context(), func(o objstore.Info) {
		switch {
		case named[o.Key]:
			sizes.Stored += o.Size
		case strings.HasSuffix(o.Key, ".log"):
			sizes.Removed += o.Size
		case strings.Contains(o.Key, "/pack-"):
			sizes.Tails += o.Size
		}
	}))
	return sizes
}

// Three replicas produce and remove segments for two periods, and one of them dies on the way.
func TestReportedSizesMatchAListing(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		t.Run(policy, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) { compareSizes(w, policy == "compact") })
		})
	}
}

func compareSizes(w *world, compact bool) {
	var all []*broker
	for i, name := range []string{"a", "b", "c"} {
		b := w.keeping(name, i+1, withTails, func(b *broker) { b.compacted = compact })
		if compact {
			b.clean(0, 10, 20, 30)
		}
		all = append(all, b)
	}
	each := func(do func(*broker)) {
		for _, b := range all {
			do(b)
		}
		w.after(settle + time.Minute)
	}
	for round := range uint64(6) {
		each(func(b *broker) { b.produce(b.end + perSegment) })
		each((*broker).roll)
		each(func(b *broker) {
			if compact {
				b.clean(0, b.active-perSegment)
			} else {
				b.retention(round * perSegment)
			}
		})
		w.after(settle)
		for _, b := range all {
			b.publish()
		}
		report, err := overview.Read(w.t.Context(), bucket.Plain(w.store), prefix)
		w.must(err)
		got, want := report.Cluster(cluster).Totals, w.listSizes()
		for kind, pair := range map[string][2]int64{
			"segments": {got.Stored, want.Stored}, "tails": {got.Tails, want.Tails}, "history": {got.Removed, want.Removed},
		} {
			if pair[1] == 0 || math.Abs(float64(pair[0])/float64(pair[1])-1) > 0.1 {
				w.t.Errorf("round %d: the status has %d bytes of %s, and the listing %d", round, pair[0], kind, pair[1])
			}
		}
		if round == 2 {
			all[0].kill()
			all = all[1:]
		}
	}
}

// A broker rolls a segment and removes one, three times in each period. The estimate gets a plain
// directory with the same sizes and times.
func TestEstimatedHistoryMatchesAListing(t *testing.T) {
	const roll = period / 3
	for _, compact := range []bool{false, true} {
		bubble(t, false, func(t *testing.T, w *world) {
			a := w.keeping("a", 1, func(b *broker) { b.compacted = compact })
			if compact {
				a.clean(0, 10, 20, 30)
			}
			var listed, listings int64
			for round := range uint64(9) {
				a.produce(a.end + perSegment)
				a.roll()
				w.after(deleteDelay)
				if compact {
					a.clean(0, a.active-perSegment)
				} else {
					a.retention(round * perSegment)
				}
				w.after(roll - 2*deleteDelay)
				if round >= 6 {
					listed += w.listSizes().Removed
					listings++
				}
			}
			got := w.estimateHistory(roll, compact)
			t.Logf("compacted: %v; the estimate has %d bytes, and the listings %d on average", compact, got, listed/listings)
			if math.Abs(float64(got*listings)/float64(listed)-1) > 0.1 {
				t.Fail()
			}
		})
	}
}

// estimateHistory runs the estimate just before a roll. A cleaned log has the size of one batch.
func (w *world) estimateHistory(roll time.Duration, compact bool) int64 {
	plain := w.broker("plain", 2)
	plain.fill(oldID, 10, 30, "0 0")
	if compact {
		plain.checkpoint("cleaner-offset-checkpoint", 30)
	}
	for i, start := range []uint64{10, 20, 30} {
		began := time.Now().Add(time.Duration(i-3) * roll)
		size := 2 * len(batch(0))
		if compact && start < 30 {
			size /= 4
		}
		name := partition + "/" + backing.SegmentName(start)
		plain.write(name, string(segmenttest.KafkaBatch(start, began, [][]byte{nil})))
		w.must(os.Truncate(filepath.Join(plain.Dir, name), int64(size)))
		w.must(os.Chtimes(filepath.Join(plain.Dir, name), time.Time{}, began.Add(roll)))
	}
	c := config.Default()
	c.Backup.Enabled = true
	c.Backup.History = config.Duration(period)
	c.Retention.DeleteGrace = config.Duration(gracePeriod)
	r, err := estimate.ForSettings(w.t.Context(), []string{plain.Dir}, c, nil, func(int64, int64) {})
	w.must(err)
	return r.Store.HistoryBytes
}

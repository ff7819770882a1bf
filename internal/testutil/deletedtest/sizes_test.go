package deletedtest

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/archive/overview"
	"github.com/tierfs/tierfs/internal/format/summary"
	"github.com/tierfs/tierfs/internal/mount/clusterview"
	"github.com/tierfs/tierfs/internal/store/listing"
	"github.com/tierfs/tierfs/objstore"
)

// publish writes the sizes of the mount's status summary.
func (b *broker) publish() {
	id := b.volume.Identity()
	s := &summary.Summary{VolumeID: id.ID, Epoch: id.Epoch, Uploads: clusterview.SampleUploads(b.volume.Parts())}
	s.Tails = b.backup.Status().StoredBytes
	b.must(summary.Write(b.t.Context(), b.store, prefix, b.name, s))
}

// listSizes sums up the objects by kind. A segment is a removed one unless a manifest names it.
func (w *world) listSizes() (sizes summary.Sizes) {
	c := w.catalog()
	named := map[string]bool{}
	for _, v := range c.Volumes() {
		_, err := c.EachNamed(w.t.Context(), v, func(n catalog.Named) { named[n.Stem+".log"] = true })
		w.must(err)
	}
	w.must(listing.Below(w.store, prefix).Each(w.t.Context(), func(o objstore.Info) {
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
		report, err := overview.Read(w.t.Context(), w.store, prefix)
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

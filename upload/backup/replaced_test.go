package backup_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
)

const lagRounds = int(tail.ReplicationLag / interval)

// recoversWithout reports whether a copy of the store that lacks some keys has the whole log.
func (w *world) recoversWithout(late ...string) bool {
	copied := w.store.Clone()
	w.must(copied.Delete(w.Context(), late...))
	c, err := catalog.Open(w.Context(), catalog.Options{Store: bucket.Plain(copied), Prefix: "p", SharePrefix: "p"})
	w.must(err)
	l, err := c.OpenLog(w.Context(), catalog.ReadQuery{Partition: catalog.Partition{Name: name}})
	w.must(err)
	var got bytes.Buffer
	w.must(l.ReadTail(w.Context(), &got))
	return bytes.Equal(got.Bytes(), slices.Concat(w.log...)) && len(catalog.Losses(l.Findings())) == 0
}

func TestLateMergedPack(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(41)
	merged := n.Location().PackKey(w.index(n).Partitions[0].Pieces[0].Pack)
	w.restart(n, nil)
	w.run(lagRounds)
	if !w.recoversWithout(merged) {
		t.Error("the log is lost with the merged pack")
	}
	w.rounds(1)
	if left := w.index(n).Partitions[0].Replaced; len(left) > 0 {
		t.Errorf("the index still has %v", left)
	}
}

// These volumes store no segments, so the segment is always late.
func TestLateSegment(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(5)
	n.part().Roll()
	n.part().Uploaded = n.part().End
	w.rounds(1)
	if !w.recoversWithout() {
		t.Error("the log is lost with the segment")
	}
	c, err := catalog.Open(t.Context(), catalog.Options{Store: bucket.Plain(w.store), Prefix: "p", SharePrefix: "p"})
	w.must(err)
	if only, err := c.ExclusiveTails(t.Context(), []*catalog.Volume{c.Volume(n.ID.Name)}, false); len(only) != 1 || only[0].To != 9 {
		t.Errorf("gc would warn of %v, %v", only, err)
	}
	n.part().Truncate(6)
	n.part().Start = 2
	w.rounds(1)
	if left := w.index(n).Partitions[0].Replaced; len(left) != 2 || left[0].From != 2 {
		t.Errorf("after a truncation and a deletion, the index has %v", left)
	}
}

package catalog

import (
	"testing"

	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A replica that was restored with --gaps keep skips the gap's offsets. That hides no segment from
// the others, and they are told where they rely on it.
func TestAcceptedGapOfAnotherReplica(t *testing.T) {
	for own, want := range map[int]string{3: "start 0: 0-9 10-19 20-29", 1: "start 0: 0-9 20-29 [skipped 10-19]"} {
		b := catalogtest.New(t)
		v, w := b.Replica("v", 1, dead), b.Replica("w", 2, running)
		v.Log("t-0").Upload([]uint64{0, 10, 20, 30}[:own+1]...)
		w.Log("t-0").Upload(0, 10).Upload(20, 30).Contiguous = true
		v.PutManifests()
		w.PutManifests()
		if got := summarize(read(t, b).Logs[0]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// The retention of a volume that may be a clone does not move the log start.
func TestConflictDoesNotDelete(t *testing.T) {
	b := catalogtest.New(t)
	v, w, twin := b.Replica("v", 1, dead), b.Replica("w", 2, running), b.Replica("twin", 2, running)
	v.Log("t-0").Upload(0, 10, 20)
	w.Log("t-0").Upload(0, 10, 20)
	twin.Log("t-0", epoch{0, 10}, epoch{1, 20}).Upload(10, 20).Start = 10
	for _, r := range []*catalogtest.Replica{v, w, twin} {
		r.PutManifests()
	}
	if got, want := summarize(read(t, b).Logs[0]), "start 0: 0-9 10-19 [conflict 20-]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A fork's first manifest names the original's references. Its restore must not release them.
func TestForkDoesNotOwnNamedReferences(t *testing.T) {
	b := catalogtest.New(t)
	original, v := b.Replica("original", 1, running), b.Replica("v", 1, dead)
	v.Owner.CloneOf = original.Owner.Volume
	v.Claim(dead)
	theirs, own := original.Log("t-0").Upload(0, 10), v.Log("t-0").Upload(0, 10)
	if err := b.Delete(t.Context(), own.Key(own.Markers[0], "."+own.Markers[0].RefID.String()+".ref")); err != nil {
		t.Fatal(err)
	}
	own.Markers[0].RefID = theirs.Markers[0].RefID
	v.PutManifests()
	if l := read(t, b).Logs[0]; len(l.Segments) != 1 || len(l.Own().Releasable()) > 0 {
		t.Errorf("%s releases %v", summarize(l), l.Own().Releasable())
	}
}

package volume

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// wrongTally describes how the tallies differ from a full count, or returns "".
func wrongTally(v *Volume) string {
	for _, p := range v.Table.Partitions() {
		var want Tally
		others := 0
		for _, s := range p.Segments() {
			if s.State != Remote {
				others++
				continue
			}
			want.Segments++
			want.Bytes += s.Record.Size
			want.Stored += remote.StoredSize(s.Record)
			want.Local += v.Disk.BlockSize
			if s.Anomaly() != "" {
				want.Unverified++
			}
		}
		if got, rest := p.Survey(); got != want || len(rest) != others {
			return fmt.Sprintf("%s: the tally is %+v and %d others, a count gives %+v and %d", p.Path(), got, len(rest), want, others)
		}
	}
	return ""
}

// The tally equals a full count after any sequence of operations.
func TestTally(t *testing.T) { bubble(t, testTally) }

func testTally(t *testing.T) {
	w := newWorld(t, 7)
	d := w.dir("t-0")
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	uploadAll := func() { // a local segment blocks the eviction of all later ones
		for _, s := range w.partition("t-0").Segments() {
			if s.State == Local && !s.Active {
				_ = w.uploadSegment(w.partition("t-0"), s)
			}
		}
	}
	for i := range 150 {
		segs := w.partition("t-0").Segments()
		s, other := segs[random.IntN(len(segs)-1)], name(segs[random.IntN(len(segs)-1)].Start)
		what := random.IntN(9)
		switch what {
		case 0:
			uploadAll()
		case 1, 2, 3, 4:
			_ = w.v.Transfers.Evict(t.Context(), w.partition("t-0"), s)
		case 5:
			_ = w.v.Transfers.Rehydrate(t.Context(), s.File)
		case 6:
			_ = w.mutate(d, s.Name(), Mutation{Kind: Write}, overwrite(0, firstLog(w)[:4]))
			if i%2 == 0 {
				_ = w.v.Transfers.DiscardUpload(s.File)
			}
		case 7: // to another base offset, where it overlaps the next segment
			w.do(w.v.Namespace.Rename(d, s.Name(), d, name(s.Start+1), 0))
		case 8:
			if len(segs) > 4 {
				w.do(w.renameInSwap(d, s.Name(), other))
			}
		}
		if wrong := wrongTally(w.v); wrong != "" {
			t.Fatalf("after step %d, a %d of %s: %s", i, what, s.Name(), wrong)
		}
	}
	uploadAll()
	w.reopen()
	if wrong := wrongTally(w.v); wrong != "" {
		t.Error("after a start: " + wrong)
	}
}

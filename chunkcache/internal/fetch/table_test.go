package fetch

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Chunks begin at the batch nearest to each multiple of the chunk size; an index that is out of
// order or range is rejected.
func TestTable(t *testing.T) {
	const chunk = 1 << 20
	t.Run("a chunk starts at the nearest batch", func(t *testing.T) {
		index := []int64{0, chunk - 5000, chunk + 4999, 2*chunk - 300, 2*chunk + 300, 3 * chunk, 3*chunk + 1}
		tb, err := NewTable(index, 4*chunk, chunk)
		if err != nil {
			t.Fatal(err)
		}
		if want := []int64{0, chunk + 4999, 2*chunk - 300, 3 * chunk}; !slices.Equal(tb.Chunks, want) {
			t.Errorf("chunks %d, want %d", tb.Chunks, want)
		}
	})
	t.Run("a batch larger than chunks is one chunk", func(t *testing.T) {
		tb, err := NewTable([]int64{0, 100, 5 * chunk}, 6*chunk, chunk)
		if err != nil {
			t.Fatal(err)
		}
		if want := []int64{0, 100, 5 * chunk}; !slices.Equal(tb.Chunks, want) {
			t.Errorf("chunks %d, want %d", tb.Chunks, want)
		}
	})
	t.Run("without an index chunks start at multiples", func(t *testing.T) {
		tb, err := NewTable(nil, 3*chunk+5, chunk)
		if err != nil {
			t.Fatal(err)
		}
		if want := []int64{0, chunk, 2 * chunk, 3 * chunk}; !slices.Equal(tb.Chunks, want) {
			t.Errorf("chunks %d, want %d", tb.Chunks, want)
		}
	})
	for name, index := range map[string][]int64{"not ascending": {0, 5, 5}, "negative": {0, -1}, "outside": {0, 100}} {
		t.Run(name, func(t *testing.T) {
			if _, err := NewTable(index, 100, chunk); err == nil {
				t.Error("accepted")
			}
		})
	}
}

// TestTableProperties checks for any index that chunks cover the object without overlap and start
// at the nearest batches, and that extent boundaries are valid.
func TestTableProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const chunk = 64 << 10
		size := rapid.Int64Range(1, 4<<20).Draw(t, "size")
		index := rapid.SliceOfNDistinct(rapid.Int64Range(0, size-1), 0, 300, rapid.ID).Draw(t, "index")
		slices.Sort(index)
		tb, err := NewTable(slices.Clone(index), size, chunk)
		if err != nil {
			t.Fatal(err)
		}
		again, _ := NewTable(index, size, chunk)
		if !slices.Equal(tb.Chunks, again.Chunks) || !slices.Equal(tb.starts, again.starts) {
			t.Fatal("not a function of the index")
		}
		for k, start := range tb.Chunks {
			if (k == 0 && start != 0) || (k > 0 && start <= tb.Chunks[k-1]) || start >= size {
				t.Fatalf("chunks %d", tb.Chunks)
			}
			if !tb.plain && !tb.isBatchStart(start) {
				t.Fatalf("chunk at %d is at no batch", start)
			}
			if lo, hi := tb.Chunk(k); tb.ChunkAt(lo) != k || tb.ChunkAt(hi-1) != k {
				t.Fatalf("chunk %d [%d, %d) is not found", k, lo, hi)
			}
		}
		off := rapid.Int64Range(0, size-1).Draw(t, "off")
		lo, hi := tb.Floor(off), tb.Ceil(off)
		if lo > off || hi < off || hi > size || !tb.CanBorder(lo) || !tb.CanBorder(hi) || (!tb.plain && !(tb.isBatchStart(lo) && tb.isBatchStart(hi))) {
			t.Fatalf("%d is in [%d, %d]", off, lo, hi)
		}
	})
}

package tail_test

import (
	"bytes"
	"fmt"
	"math"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// The metadata of an index is limited to 2 KiB, which the store enforces.
func TestSummaryForManyReaders(t *testing.T) {
	for _, readers := range []int{1, 256, 2000} {
		ctx, store, at := t.Context(), sim.New(sim.Options{}), tail.Location{Dir: "v"}
		written := tail.NewSummary(math.MaxInt64, math.MaxUint64, readers)
		sections := map[tail.Slot][]byte{tail.CommonSlot: {1}}
		for i := range readers {
			sections[written.SlotOf(tail.IDOf(fmt.Sprint(i), "c"))] = bytes.Repeat([]byte{byte(i)}, 20_000+i)
		}
		if err := at.WriteSummary(ctx, bucket.Plain(store), written, sections); err != nil {
			t.Fatal(err)
		}
		if err := at.WriteIndex(ctx, bucket.Plain(store), &tail.Index{Summary: written}); err != nil {
			t.Fatal(err)
		}
		info, _ := store.Head(ctx, at.IndexKey())
		for slot, want := range sections {
			got, err := at.ReadSection(ctx, bucket.Plain(store), tail.SummaryOf(info), slot)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%d readers, slot %d: %d bytes, %v", readers, slot, len(got), err)
			}
		}
	}
}

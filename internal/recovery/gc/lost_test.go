package gc

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/catalog"
)

// The catalog reports a range for each segment and query. A plan has one for each side of the log start offset.
func TestLostRangesAreJoinedAndSplit(t *testing.T) {
	lost := []catalog.Range{
		{Partition: "t-0", From: 150, To: 199}, {Partition: "u-0", From: 200, To: 299},
		{Partition: "t-0", From: 0, To: 99}, {Partition: "t-0", From: 50, To: 149},
	}
	want := []catalog.Range{
		{Partition: "t-0", From: 0, To: 119, Removed: true}, {Partition: "t-0", From: 120, To: 199},
		{Partition: "u-0", From: 200, To: 299},
	}
	got := splitRemoved(joinRanges(lost), map[logID]uint64{{partition: "t-0"}: 120})
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

package tail_test

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func TestReadPartitions(t *testing.T) {
	store, at := sim.New(sim.Options{}), tail.Location{Dir: "v", ID: tail.IDOf("v", "c")}
	for seed := range uint64(40) {
		want := randomIndex(seed, int(seed))
		body := objstore.BytesBody(encode(t, want))
		if _, err := store.Put(t.Context(), at.IndexKey(), body, objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		wanted := func(name string) bool { return xxh3.HashStringSeed(name, seed)%2 == 0 }
		want.Partitions = slices.DeleteFunc(want.Partitions, func(p tail.Partition) bool { return !wanted(p.Name) })
		want.History = slices.DeleteFunc(want.History, func(r tail.Removal) bool { return !wanted(r.Name) })
		got, err := at.ReadPartitions(t.Context(), bucket.Plain(store), 0, wanted)
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Fatalf("seed %d: %v\n%s", seed, err, diff)
		}
	}
}

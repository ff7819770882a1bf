package catalog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// Only a private upload of w shows that an election has truncated the log of v.
func TestUnexpectedPrivateUploads(t *testing.T) {
	elect := func(w *catalogtest.Replica) {
		w.Private = true
		w.Log("t-0", epoch{0, 0}, epoch{2, 15}).Upload(10, 20)
	}
	for name, build := range map[string]func(w *catalogtest.Replica){
		"a new replica": func(w *catalogtest.Replica) {
			w.PutManifests()
			elect(w)
		},
		"a removed replica": func(w *catalogtest.Replica) {
			elect(w)
			delete(w.Logs, "t-0")
			w.PutManifests()
		},
		"a replica that has stopped sharing": func(w *catalogtest.Replica) {
			w.Log("t-0").Upload(0, 10)
			w.PutManifests()
			elect(w)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			v := b.Replica("v", 1, dead)
			v.Log("t-0").Upload(0, 10, 20, 30)
			v.PutManifests()
			build(b.Replica("w", 2, dead))
			if got, want := summarize(read(t, b).Logs[0]), "start 0: 0-9 10-19@2<w"; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

// A clone of 0.2.0 is not marked as one, and its election must not truncate the original's log.
func TestPrivateUploadOfLegacyClone(t *testing.T) {
	b := catalogtest.New(t)
	v := b.Replica("v", 1, running)
	v.Log("t-0").Upload(0, 10, 20, 30)
	v.PutManifests()
	clone := b.Replica("clone", 1, running)
	clone.Private = true
	clone.PutManifests()
	clone.Log("t-0", epoch{0, 0}, epoch{9, 15}).Upload(10, 20)
	if got, want := summarize(read(t, b).Logs[0]), "start 0: 0-9 10-19 20-29"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func countListings(s *sim.Store) *atomic.Int64 {
	var n atomic.Int64
	s.SetHook(func(_ context.Context, op, _ string) error {
		if op == "list" {
			n.Add(1)
		}
		return nil
	})
	return &n
}

// The queries of a cluster that shares its segments need one listing for each partition, and a few for
// each volume.
func TestListingsOfACluster(t *testing.T) {
	const volumes, partitions = 10, 50
	b := catalogtest.New(t)
	for node := range volumes {
		v := b.Replica(fmt.Sprint("v", node), node, running)
		for p := node; p < partitions; p += volumes {
			v.Log(fmt.Sprint("t-", p)).Upload(0, 10)
		}
		v.PutManifests()
	}
	c, err := Open(t.Context(), Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
	if err != nil {
		t.Fatal(err)
	}
	listings := countListings(b.Store)
	err = each(t.Context(), c.Names(), func(ctx context.Context, name string) error {
		_, err := c.OpenLog(ctx, query{name: name})
		return err
	})
	if err != nil || listings.Load() != partitions+volumes*(directListings+1) {
		t.Errorf("the queries needed %d listings: %v", listings.Load(), err)
	}
}

// The cache never denies a directory that exists, wherever the pages end, and eventually knows all.
func TestKeyDirs(t *testing.T) {
	names := []string{"a", "a-1", "a-1-0", "a-1.x", "a-10", "a-11", "a0", "b-0"}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := sim.New(sim.Options{})
		sizes := map[string]int{}
		for _, name := range names {
			sizes[name] = []int{0, 0, 1, objstore.PageSize - 1, objstore.PageSize + 1}[random.IntN(5)]
			put(t, s, "v/"+name+"-file", nil, nil)
			for i := range sizes[name] {
				put(t, s, fmt.Sprint("v/", name, "/", i), nil, nil)
			}
		}
		listings := countListings(s)
		dirs := newKeyDirs(s, "v")
		for call, i := range slices.Repeat(random.Perm(len(names)), 10) {
			absent, err := dirs.lacks(t.Context(), "v/"+names[i])
			if n := listings.Swap(0); err != nil || n > 1 {
				t.Fatalf("seed %d: a call needed %d listings: %v", seed, n, err)
			}
			exists := sizes[names[i]] > 0
			lastRound := call >= 9*len(names)
			if (absent && exists) || (lastRound && !absent && !exists) {
				t.Fatalf("seed %d: call %d says that %s is absent: %v", seed, call, names[i], absent)
			}
		}
	}
}

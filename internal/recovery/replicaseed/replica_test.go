//go:build system

package replicaseed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
)

const replicaOtherID = "BBBBBBBBBBBBBBBBBBBBBQ"

// find looks for the partition for a broker that has none.
func find(t *testing.T, s *sim.Store, ids map[string]string) (*replicatest.Broker, Found) {
	t.Helper()
	b := replicatest.Empty(t, s, "new")
	b.Open()
	b.Start()
	if err := b.Seeder.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	found, err := Find(t.Context(), FindOptions{Volume: b.Volume, Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix, TopicIDs: ids}, []string{replicatest.Partition})
	if err != nil || len(found) != 1 {
		t.Fatalf("%+v, %v", found, err)
	}
	return b, found[0]
}

// A new replica has everything that is in the store, including uploads since the last manifest, and
// the files that Kafka expects. No segment data is downloaded.
func TestSeed(t *testing.T) {
	s := sim.New(sim.Options{})
	a := replicatest.New(t, s, "a", 3)
	a.Upload()
	a.WriteManifests()
	b, f := find(t, s, nil)
	if f.Refused != "" || f.Volume != "a" || f.Segments != 3 || f.Next != 3*replicatest.PerSegment {
		t.Fatalf("%+v", f)
	}
	if err := f.Seed(t.Context(), b.Volume, nil); err != nil {
		t.Fatal(err)
	}
	p, ok := b.Table.PartitionOf(replicatest.Partition)
	if !ok || p.Reason() != "" {
		t.Fatalf("%v, %s", ok, p.Reason())
	}
	for i, seg := range p.Segments() {
		if want := i < 3; (seg.State == volume.Remote) != want || seg.Active == want {
			t.Errorf("%d: %v", seg.Start, seg.State)
		}
	}
	for name, want := range map[string]string{"partition.metadata": replicatest.TopicID, "leader-epoch-checkpoint": "0\n1\n0 0"} {
		if got, err := os.ReadFile(filepath.Join(b.Dir, replicatest.Partition, name)); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// Looking up a partition makes no requests for the brokers' other partitions, which may have a
// million segments.
func TestSeedListsOnePartition(t *testing.T) {
	s := sim.New(sim.Options{})
	a := replicatest.New(t, s, "a", 3)
	a.Upload()
	a.WriteManifests()
	for i := range 5000 {
		inc := marker.Incarnation{1, byte(i % 7)}
		key := bucket.Registration{Prefix: bucket.PartitionKey(replicatest.Prefix, "a", "other-0", inc)}.Key(marker.Marker{Start: uint64(i), UploadID: 1}, ".log")
		if _, err := s.Put(t.Context(), key, objstore.BytesBody(nil), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	s.SetHook(func(_ context.Context, op, key string) error {
		if op == "list" && !strings.HasSuffix(key, "/.tierfs/") && !strings.Contains(key, replicatest.Partition) && key != "p/" && key != "p/_shared/" {
			t.Errorf("%q is listed", key)
		}
		return nil
	})
	if _, f := find(t, s, nil); f.Refused != "" || f.Segments != 3 {
		t.Errorf("%+v", f)
	}
}

// A pattern does not find what a deleted topic has left in the store, and the search for names does
// not page through a partition's segments.
func TestFindMatching(t *testing.T) {
	s := sim.New(sim.Options{})
	a := replicatest.New(t, s, "a", 3)
	a.Upload()
	a.WriteManifests()
	gone := bucket.SharedKey(replicatest.Prefix, replicatest.Group, "gone-0")
	for i := range 5000 {
		if _, err := s.Put(t.Context(), fmt.Sprintf("%s/%020d-%032x/%016x.log", gone, i, 1, 1), objstore.BytesBody(nil), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	b, _ := find(t, s, nil)
	var pages atomic.Int64
	s.SetHook(func(_ context.Context, op, key string) error {
		if op == "list" && strings.HasPrefix(gone, key) {
			pages.Add(1)
		}
		return nil
	})
	o := FindOptions{Volume: b.Volume, Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix}
	found, present, err := FindMatching(t.Context(), o, nil, func(layout.Partition) bool { return true })
	if err != nil || len(present) != 0 || len(found) != 1 || found[0].Name != replicatest.Partition || found[0].Segments != 3 {
		t.Errorf("found %+v, present %q, %v", found, present, err)
	}
	if got := pages.Load(); got > 4 {
		t.Errorf("%d pages are listed above a deleted topic", got)
	}
}

// compacted stores a running replica's compacted log, with the age of its manifest and the offset that
// its log cleaner has reached since.
func compacted(age time.Duration, cleaned uint64) func(*testing.T, *sim.Store) {
	return func(t *testing.T, s *sim.Store) {
		a := replicatest.New(t, s, "a", 3)
		a.Upload()
		a.Compact(age, cleaned)
	}
}

// A partition that would lose records, or that the broker would never load, is refused with a
// reason.
func TestRefused(t *testing.T) {
	for _, tc := range []struct {
		name    string
		prepare func(t *testing.T, s *sim.Store)
		ids     map[string]string
		want    string // empty if it can be seeded
	}{
		{"no volume has it", func(*testing.T, *sim.Store) {}, nil, "check the name"},
		{"a topic made again", func(t *testing.T, s *sim.Store) {
			for name, id := range map[string]string{"a": replicatest.TopicID, "b": replicaOtherID} {
				b := replicatest.New(t, s, name, 2)
				b.Topic(id)
				b.Upload()
				b.WriteManifests()
			}
		}, nil, "deleted and recreated"},
		{"the one that is running", func(t *testing.T, s *sim.Store) {
			for name, id := range map[string]string{"a": replicatest.TopicID, "b": replicaOtherID} {
				b := replicatest.New(t, s, name, 2)
				b.Topic(id)
				b.Upload()
				b.WriteManifests()
			}
		}, map[string]string{"t": replicaOtherID}, ""},
		{"the first segment is in no store", func(t *testing.T, s *sim.Store) {
			a := replicatest.New(t, s, "a", 3)
			a.UploadFrom(replicatest.PerSegment)
			a.WriteManifests()
		}, nil, "later start offset"},
		{"another replica has deleted the first segment", func(t *testing.T, s *sim.Store) {
			a, b := replicatest.New(t, s, "a", 3), replicatest.New(t, s, "b", 3)
			a.Delete(0)
			a.Upload()
			a.WriteManifests()
			b.UploadFrom(2 * replicatest.PerSegment)
			b.WriteManifests()
		}, nil, ""},
		{"an outdated compacted log", compacted(13*time.Hour, 1000), nil, "deleted keys could come back"},
		{"a recent compacted log", compacted(11*time.Hour, 1000), nil, ""},
		{"an idle compacted log", compacted(13*time.Hour, replicatest.PerSegment), nil, ""},
		{"an id that no replica has", func(t *testing.T, s *sim.Store) {
			a := replicatest.New(t, s, "a", 3)
			a.Upload()
			a.WriteManifests()
		}, map[string]string{"t": replicaOtherID}, "with the topic id"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := sim.New(sim.Options{})
			tc.prepare(t, s)
			if _, f := find(t, s, tc.ids); !strings.Contains(strings.ToLower(f.Refused), tc.want) || (tc.want == "") != (f.Refused == "") {
				t.Errorf("%+v", f)
			}
		})
	}
}

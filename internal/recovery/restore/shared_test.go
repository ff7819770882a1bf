//go:build system

package restore

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

// refs counts the references in a store.
func refs(s *sim.Store) int {
	return len(slices.DeleteFunc(s.Keys(), func(key string) bool { return !strings.HasSuffix(key, ".ref") }))
}

// All shared segments of a lost volume are restored, whether a manifest lists some, all or none of
// them. The volume takes new references and releases its old references. The other replica's
// references remain.
func TestRestoreShared(t *testing.T) {
	for _, tc := range []struct {
		name string
		as   string
		when int // the manifests are written after so many segments; negative: never
	}{
		{"described", "", 4}, {"described in part", "", 2}, {"not described", "", -1}, {"a clone", "clone", 4},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := sim.New(sim.Options{})
			other, lost := replicatest.New(t, s, "other", 4), replicatest.New(t, s, "lost", max(tc.when, 0))
			other.Upload()
			lost.Upload()
			if tc.when >= 0 {
				lost.WriteManifests()
			}
			lost.Close()
			for i := range 5 {
				lost.Segment(uint64(i * replicatest.PerSegment))
			}
			lost.Open()
			lost.Upload()
			lost.Close()

			c, err := catalog.Open(t.Context(), catalog.Options{Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix})
			if err != nil {
				t.Fatal(err)
			}
			if usage, err := c.Usage(t.Context()); err != nil || len(usage) != 2 || usage["lost"].Segments != 4 {
				t.Errorf("the volumes are %+v, %v", usage, err)
			}
			dir := t.TempDir()
			o := Options{Root: open(t, dir), Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix, Volume: "lost", As: tc.as, Explicit: true, TakeOver: true}
			result, err := Run(t.Context(), o)
			if err != nil || result.Segments != 4 {
				t.Fatalf("%+v, %v", result, err)
			}
			if content, err := os.ReadFile(filepath.Join(dir, "t-0", "partition.metadata")); err != nil || !strings.Contains(string(content), replicatest.TopicID) {
				t.Errorf("the topic is %s, %v", content, err)
			}
			if id, err := os.ReadFile(filepath.Join(dir, ".tierfs", "volume")); err != nil || strings.Contains(string(id), `"shares":true`) != (tc.as == "") {
				t.Errorf("only the original continues to share: %s, %v", id, err)
			}
			v, err := volume.Open(t.Context(), volume.Options{Root: o.Root, Store: bucket.Plain(s), Prefix: replicatest.Prefix, Share: membership.Sharing{Group: replicatest.Group, Prefix: replicatest.Prefix, Wait: 1}})
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
			p, _ := v.Table.PartitionOf("t-0")
			all := p.Segments()
			for _, seg := range all[:4] {
				if seg.State != volume.Remote || !seg.Record.Shared() {
					t.Errorf("%d: %v, %+v", seg.Start, seg.State, seg.Record)
				}
			}
			want := 8 // two volumes
			if tc.as != "" {
				want = 12
			}
			for range 4 {
				due, _ := v.Deletions.Due(time.Now().Add(time.Hour), 100)
				if _, err := v.Collector.Collect(t.Context(), due); err != nil {
					t.Fatal(err)
				}
			}
			if n := refs(s); n != want || len(v.Deletions.Pending()) > 0 {
				t.Errorf("%d refs, want %d; %d tombstones", n, want, len(v.Deletions.Pending()))
			}
		})
	}
}

// A volume that was lost while its first segment waited for another replica's upload must not be
// restored with a later log start, because as leader it would make the other replicas delete their
// older records. With --gaps cut, the partition is an empty log at the old start offset.
func TestRestoreWithoutFirstSegment(t *testing.T) {
	s := sim.New(sim.Options{})
	lost := replicatest.New(t, s, "lost", 3)
	lost.UploadFrom(replicatest.PerSegment)
	lost.WriteManifests()
	lost.Close()
	dir := t.TempDir()
	o := Options{Root: open(t, dir), Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix, Volume: "lost", Explicit: true, TakeOver: true}
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "t-0: offsets 0 to") {
		t.Fatalf("the gap is not named: %v", err)
	}
	o.Gaps = TruncateAtGaps
	if result, err := Run(t.Context(), o); err != nil || result.Segments != 0 {
		t.Fatalf("%+v, %v", result, err)
	}
	if info, err := os.Stat(filepath.Join(dir, "t-0", "00000000000000000000.log")); err != nil || info.Size() != 0 {
		t.Errorf("the active segment: %v, %v", info, err)
	}
}

// Without a manifest, the log start offset is unknown. The restore tells the operator to check it.
func TestRestoreOfUnknownBeginning(t *testing.T) {
	s := sim.New(sim.Options{})
	lost := replicatest.New(t, s, "lost", 3)
	lost.UploadFrom(replicatest.PerSegment)
	lost.Close()
	o := Options{Root: open(t, t.TempDir()), Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix, Volume: "lost", Explicit: true, TakeOver: true}
	if result, err := Run(t.Context(), o); err != nil || !strings.Contains(strings.Join(result.Notes, "\n"), "t-0: the log begins at offset 40") {
		t.Errorf("%+v, %v", result, err)
	}
}

//go:build ci

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// The commands that read the bucket find a new topic as soon as evict has returned.
func TestBucketShowsWhatWasEvicted(t *testing.T) {
	w := newClusterWorld(t, 1)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	from := "fs:" + w.store
	if out := w.must("topics", "--from", from); !strings.Contains(out, "  orders  ") {
		t.Errorf("topics prints:\n%s", out)
	}
	evicted := int(w.status().Segments["remote"]) * 8 * 5
	out := w.must("cat", "--from", from, "--format", "json", "orders")
	if n := strings.Count(out, "\n"); n != evicted || n == 0 {
		t.Errorf("cat prints %d records, want %d", n, evicted)
	}
	w.stop()
}

// The first read of evicted data is no hit.
func TestColdReadIsNoHit(t *testing.T) {
	w := newWorld(t, 3)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.must("cache", "drop", w.backingDir)
	w.readBack()
	// The indexes of the segments are read through the cache too, and more than once.
	if c := w.status().Cache; c.ReadBytes == 0 || c.HitBytes > c.ReadBytes/20 {
		t.Errorf("after a cold read: %+v", c)
	}
	w.stop()
}

// A replica that finds its segments in the store does not report them as its uploads.
func TestEvictCountsSharedSegments(t *testing.T) {
	first := newClusterWorld(t, 1)
	first.mount()
	own, _ := decoded[report.Eviction](first, 0, "evict", "--all", first.backingDir)
	if own.Uploaded+own.UploadedBefore != own.Evicted {
		t.Errorf("the first replica: %+v", own)
	}
	second := newClusterWorld(t, 2)
	second.store = first.store
	second.mount()
	r, _ := decoded[report.Eviction](second, 0, "evict", "--all", second.backingDir)
	if r.Uploaded != 0 || r.UploadedBytes != 0 || r.Shared+r.UploadedBefore != own.Evicted {
		t.Errorf("the second replica: %+v", r)
	}
	first.stop()
	second.stop()
}

// The status names the topic whose active segment has been written for a week.
func TestStatusAdvisesAShorterRoll(t *testing.T) {
	w := newWorld(t, 1)
	for name := range w.logs { // a file's creation time cannot be set
		must(t, os.Chtimes(filepath.Join(w.backingDir, name), time.Time{}, time.Now().Add(7*24*time.Hour)))
	}
	w.mount()
	if out := w.must("status", w.backingDir); !strings.Contains(out, " on orders (segment.ms=86400000)") {
		t.Errorf("status prints:\n%s", out)
	}
	w.stop()
}

// A seeded replica adds nothing to the size of the store.
func TestSizeAfterSeeding(t *testing.T) {
	first := newClusterWorld(t, 1)
	first.mountWithManifests()
	second := newClusterWorld(t, 2)
	must(t, os.RemoveAll(filepath.Join(second.backingDir, "orders-0")))
	second.store = first.store
	second.mount()
	lock, err := os.Create(filepath.Join(second.backingDir, ".lock")) // as a running broker does
	must(t, err)
	if !first.status().BrokerStopped || second.status().BrokerStopped {
		t.Error("the status does not show which broker is running")
	}
	second.must("seed", second.backingDir, "orders-0")
	if s := second.status(); s.Stored.Bytes == 0 || s.Shared.SavedBytes != s.Stored.Bytes {
		t.Errorf("the seeded replica has %+v and %+v", s.Stored, s.Shared)
	}
	second.must("pause", second.backingDir) // a change of health is published at once
	first.must("pause", first.backingDir)
	var c overview.Cluster
	wait.Eventually(t, "the summaries", func() bool {
		report, _ := decoded[overview.Report](first, 0, "status", "--from", "fs:"+first.store)
		c = *report.Cluster("cluster")
		return !slices.ContainsFunc(c.Volumes, func(v overview.Volume) bool { return !slices.Contains(v.Problems, "paused") })
	})
	if want := first.status().Stored.Bytes; c.Totals.Stored != want || c.Totals.Saved == 0 {
		t.Errorf("the store has %d bytes, and the totals are %+v", want, c.Totals)
	}
	must(t, lock.Close())
	first.stop()
	second.stop()
}

//go:build ci

package main

import (
	"strings"
	"testing"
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
	own, _ := decoded[evictReport](first, 0, "evict", "--all", first.backingDir)
	if own.Uploaded+own.UploadedBefore != own.Evicted {
		t.Errorf("the first replica: %+v", own)
	}
	second := newClusterWorld(t, 2)
	second.store = first.store
	second.mount()
	r, _ := decoded[evictReport](second, 0, "evict", "--all", second.backingDir)
	if r.Uploaded != 0 || r.UploadedBytes != 0 || r.Shared+r.UploadedBefore != own.Evicted {
		t.Errorf("the second replica: %+v", r)
	}
	first.stop()
	second.stop()
}

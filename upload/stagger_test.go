//go:build system

package upload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/upload/housekeep"
)

const newPartitions = 6

// finishTogether returns three volumes that know each other, with the given number of partitions
// and segments. All segments are sealed at the same moment.
func finishTogether(w *world, partitions, segments int) []*world {
	finished := time.Now().Add(10 * time.Minute)
	all := peers(w, 3, func(w *world) {
		offsets := map[string]uint64{}
		for i := range partitions {
			dir := fmt.Sprintf("a-%d", i)
			for _, start := range w.fill(dir, segments) {
				w.do(os.Chtimes(filepath.Join(w.path, logName(dir, start)), finished, finished))
			}
			offsets[dir] = 1 << 40
		}
		w.checkpoint(offsets)
	})
	paused := make(chan struct{})
	// no volume uploads before its ownership check
	w.store.SetHook(func(context.Context, string, string) error { <-paused; return nil })
	for _, p := range all {
		p.opt.Metrics = metrics.New(nil).Upload
		p.open()
		p.b.Gate.Pause()
	}
	close(paused)
	w.after(10*time.Minute + time.Second)
	return all
}

// Volumes that know each other stagger their uploads. The volume that uploads a segment pays for 4
// PUT and 2 LIST, and a volume that adopts it for 1 PUT, 2 LIST and 1 HEAD. In addition, the two
// objects of an upload are verified as usual. Adoptions do not count as uploads.
func TestReplicasStagger(t *testing.T) {
	bubble(t, func(w *world) {
		all := finishTogether(w, newPartitions, 1)
		var mu sync.Mutex
		requests := map[string]int{}
		w.store.SetHook(func(_ context.Context, op, key string) error {
			mu.Lock()
			if strings.Contains(key, "/_shared/c/a-") {
				requests[op]++
			}
			mu.Unlock()
			return nil
		})
		for _, p := range all {
			defer p.close()
			p.b.Gate.Resume()
		}
		w.after(5 * time.Minute)
		var uploaded, adopted int64
		for _, p := range all {
			for i := range newPartitions {
				p.want(fmt.Sprintf("a-%d", i), "ul")
			}
			m := p.opt.Metrics.Moved()
			uploaded, adopted = uploaded+m.UploadedBytes, adopted+m.AdoptedBytes
			if s := p.b.Status(); len(s.Shared.Others) != 2 {
				t.Errorf("the volume knows %q", s.Shared.Others)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		const n = newPartitions
		if requests["put"] != (4+2*1)*n || requests["list"] != (2+2*2)*n || requests["head"] != (2+2*1)*n {
			t.Errorf("for %d segments: %v", n, requests)
		}
		if uploaded != n*segmentSize || adopted != 2*n*segmentSize {
			t.Errorf("%d bytes were uploaded and %d adopted of %d in each volume", uploaded, adopted, n*segmentSize)
		}
	})
}

// When disk space is needed, uploads skip the stagger delay.
func TestNoStaggerWhenUrgent(t *testing.T) {
	bubble(t, func(w *world) {
		all := finishTogether(w, newPartitions, 1)
		for _, p := range all {
			defer p.close()
			p.b.Gate.Resume()
		}
		for _, p := range all[:2] {
			began := time.Now()
			r, err := p.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
			if took := time.Since(began); err != nil || r.Evicted.Segments != newPartitions || took > time.Minute {
				t.Errorf("%+v after %v, %v", r, took, err)
			}
		}
	})
}

// The evictor can find a sealed segment before the uploader does.
func TestSkipStaggerBeforeTheQueueExists(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.openVolume()
		w.opt.Volume = w.v
		u := New(complete(w.opt)).uploader
		p, _ := w.v.Table.PartitionOf("a-0")

		u.SkipStagger(p)
		u.refreshAll([]*volume.Partition{p})
		if until := u.queues[p].skipStaggerUntil; time.Until(until) != share.StaggerWindow || len(u.earlySkips) > 0 {
			t.Errorf("the queue skips the delay until %v, and %d requests are left", until, len(u.earlySkips))
		}

		u.SkipStagger(new(volume.Partition)) // one that is never refreshed
		time.Sleep(share.StaggerWindow + time.Second)
		u.refreshAll(nil)
		if len(u.earlySkips) > 0 {
			t.Error("the request for a deleted partition stays")
		}
	})
}

// EvictNow does not count the segments that another volume has uploaded as its own uploads.
func TestEvictNowCountsSharedSegments(t *testing.T) {
	bubble(t, func(w *world) {
		all := finishTogether(w, newPartitions, 1)
		for _, p := range all {
			defer p.close()
		}
		var uploaded, shared int64
		for _, p := range all {
			p.b.Gate.Resume()
			r, err := p.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
			moved := p.opt.Metrics.Moved()
			if err != nil || r.Uploaded.Bytes > moved.UploadedBytes || r.Shared.Bytes > moved.AdoptedBytes ||
				r.Uploaded.Segments+r.Shared.Segments+r.UploadedBefore.Segments != newPartitions {
				t.Errorf("%+v after %+v, %v", r, moved, err)
			}
			uploaded += r.Uploaded.Segments
			shared += r.Shared.Segments
		}
		if uploaded == 0 || shared == 0 {
			t.Errorf("%d segments were uploaded and %d shared", uploaded, shared)
		}
	})
}

// A long backlog of staggered uploads is stored once, at a cost that is linear in its length, not
// quadratic.
func TestStaggerOverLongBacklog(t *testing.T) {
	const segments = 200
	bubble(t, func(w *world) {
		all := finishTogether(w, 1, segments)
		for _, p := range all {
			defer p.close()
			p.b.Gate.Resume()
		}
		w.after(5 * time.Minute)
		var uploaded int64
		for _, p := range all {
			p.want("a-0", strings.Repeat("u", segments)+"l")
			uploaded += p.opt.Metrics.Moved().UploadedBytes
			p.halt()
			if u := p.b.uploader; u.backlog != 0 || u.scanned > 100*segments {
				t.Errorf("%d segments are left after %d checks", u.backlog, u.scanned)
			}
		}
		if uploaded != segments*segmentSize {
			t.Errorf("%d bytes were uploaded of %d", uploaded, segments*segmentSize)
		}
	})
}

// A volume does not wait for members that lack the partition, and the members learn within minutes
// that a partition has gained replicas.
func TestStaggerFollowsPartitions(t *testing.T) {
	bubble(t, func(w *world) {
		all := peers(w, 4, func(w *world) { w.fill("other-0", 0) })
		w.fill("a-0", 20)
		for _, p := range all {
			p.open()
			defer p.close()
		}
		longestStagger := func(w *world, partition string) (longest time.Duration) {
			p := w.partition(partition)
			for start := range uint64(100) {
				longest = max(longest, w.v.Transfers.StaggerDelay(p, volume.Segment{Start: start}))
			}
			return longest
		}
		w.after(2*time.Hour + 10*time.Minute)
		if stagger := longestStagger(w, "a-0"); stagger != 0 {
			t.Errorf("the only replica waits for up to %v", stagger)
		}
		for _, p := range all[:2] {
			p.do(os.Mkdir(filepath.Join(p.path, "new-0"), 0o755))
			_, err := p.v.Namespace.Lookup(p.dir("."), "new-0")
			p.do(err)
			p.create("new-0", filepath.Base(logName("new-0", 0)), nil).close()
		}
		w.after(2*housekeep.AnnounceChanges + housekeep.AnnounceFirst)
		for _, p := range all[:2] {
			if stagger := longestStagger(p, "new-0"); stagger != share.StaggerWindow/2 {
				t.Errorf("one of two replicas waits for up to %v", stagger)
			}
		}
	})
}

// A new replica can get the boundaries of the segments that an attach has written only from the store.
func TestNoStaggerBelowAttachedEnd(t *testing.T) {
	const end = 100
	bubble(t, func(w *world) {
		all := peers(w, 2, func(w *world) { w.fill("a-0", 0) })
		dir, err := os.Open(filepath.Join(w.path, "a-0"))
		w.do(err)
		defer dir.Close()
		state := backing.PartitionState{Incarnation: marker.NewIncarnation().String(), Attach: backing.Attachment{End: end}}
		w.do(backing.WriteJSON(int(dir.Fd()), backing.PartitionFile, state))
		for _, p := range all {
			p.open()
			defer p.close()
		}
		w.after(2 * housekeep.AnnounceChanges)
		delays := map[bool]time.Duration{}
		for start := range uint64(2 * end) {
			delays[start < end] += w.v.Transfers.StaggerDelay(w.partition("a-0"), volume.Segment{Start: start})
		}
		if delays[true] != 0 || delays[false] == 0 {
			t.Errorf("the delays total %v below the attached end, and %v from there on", delays[true], delays[false])
		}
	})
}

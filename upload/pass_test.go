//go:build system

package upload

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload/evict"
)

// passes is a seeded volume with a Background whose loops do not run. The test runs their passes
// itself.
type passes struct {
	tb    testing.TB
	root  int
	store *sim.Store
	v     *volume.Volume
	b     *Background
	watch *volume.Watch
}

// seeded opens a seeded volume with many remote segments, as its owner. Retention is by size and
// by age, so that the evictor has the most work.
func seeded(tb testing.TB, partitions, perPartition int) *passes {
	tb.Helper()
	path := tb.TempDir()
	w := &passes{tb: tb, store: sim.New(sim.Options{})}
	w.do(tiertest.Generate(path, tiertest.Plan{Prefix: "p", Partitions: partitions, Segments: perPartition}))
	var err error
	w.root, err = unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	tb.Cleanup(func() { _ = unix.Close(w.root) })
	w.v, err = volume.Open(tb.Context(), volume.Options{Root: w.root, Store: bucket.Plain(w.store), Prefix: "p"})
	w.do(err)
	tb.Cleanup(func() { _ = w.v.Close() })
	w.do(w.v.Owner.Check(tb.Context()))
	w.b = New(complete(Options{Volume: w.v, Store: bucket.Plain(w.store), Retention: evict.Retention{For: func(string) evict.Rule {
		return evict.Rule{Tiered: true, Age: time.Hour, Size: 1 << 30}
	}}}))
	w.watch = w.v.Table.Watch()
	tb.Cleanup(w.watch.Close)
	return w
}

func (w *passes) do(err error) {
	w.tb.Helper()
	if err != nil {
		w.tb.Fatal(err)
	}
}

// change lets the active segment of each of the first partitions become clean, as
// an fsync does: one segment of each has changed.
func (w *passes) change(files []*volume.File) {
	w.tb.Helper()
	for _, f := range files {
		done, err := f.Mutate(w.tb.Context(), volume.Mutation{Kind: volume.Write})
		w.do(err)
		done()
		f.Synced()
	}
}

// actives returns the active segments of the first n partitions.
func (w *passes) actives(n int) (files []*volume.File) {
	w.tb.Helper()
	for _, p := range w.v.Table.Partitions()[:n] {
		fd, err := unix.Openat(w.root, p.Path(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		w.do(err)
		h, err := linux.HandleAt(fd, "")
		w.do(err)
		segs := p.Segments()
		e, err := w.v.Namespace.Lookup(volume.Dir{FD: fd, Handle: h}, segs[len(segs)-1].Name())
		w.do(err)
		files = append(files, e.File)
		w.tb.Cleanup(e.File.Release)
		w.do(unix.Close(fd))
	}
	return files
}

// pass runs both loops' reaction to a change, and the evictor's tick.
func (w *passes) pass(ctx context.Context) {
	changed := w.watch.Take()
	for _, p := range changed {
		w.b.uploader.refresh(p, true, w.b.uploader.watermarks())
	}
	w.b.uploader.dispatch(ctx)
	w.b.Evictor.ScanChanged(ctx, changed)
	w.b.Evictor.Tick(ctx)
}

// What a pass costs depends on what changed, not on how many segments are remote.
func TestPassCost(t *testing.T) {
	cost := func(segments int) (bytes uint64) {
		w := seeded(t, 2, segments)
		files := w.actives(2)
		requests := func() int {
			return w.store.Count("put") + w.store.Count("head") + w.store.Count("get") + w.store.Count("list")
		}
		claim := requests()
		w.pass(t.Context()) // the first pass scans everything
		for range 3 {       // take the minimum, because the runtime also allocates
			w.change(files)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			w.pass(t.Context())
			runtime.ReadMemStats(&after)
			if n := after.TotalAlloc - before.TotalAlloc; bytes == 0 || n < bytes {
				bytes = n
			}
		}
		if n := requests() - claim; n > 0 {
			t.Errorf("%d requests", n)
		}
		for _, p := range w.v.Table.Partitions() {
			if n, m := len(p.NotUploaded()), len(p.NotRemote()); n != 1 || m != 1 {
				t.Errorf("a pass checks %d and %d of %d segments", n, m, segments)
			}
		}
		return bytes
	}
	few, many := cost(10), cost(300)
	if many > 2*few {
		t.Errorf("a pass allocates %d bytes over 20 segments and %d over 600", few, many)
	}
}

// The next pass finishes an interrupted transition between local and remote, although retention
// requires no eviction.
func TestPassFinishesWhatStopped(t *testing.T) {
	w := seeded(t, 1, 5)
	w.pass(t.Context())
	p := w.v.Table.Partitions()[0]
	s := p.Segments()[2]
	inWay := p.Path() + "/" + s.Name()
	w.do(unix.Mkdirat(w.root, inWay, 0o700))
	if _, err := s.File.Mutate(t.Context(), volume.Mutation{Kind: volume.Truncate}); err == nil {
		t.Fatal("truncated")
	}
	w.do(unix.Unlinkat(w.root, inWay, unix.AT_REMOVEDIR))
	if got := s.File.State(); got != volume.Rehydrating {
		t.Fatalf("it is %v", got)
	}
	w.pass(t.Context())
	if got := s.File.State(); got != volume.Remote {
		t.Errorf("it is %v after a pass", got)
	}
}

// BenchmarkPass is a pass over 100,000 segments of which 1, 10 or 100 changed, each
// in another partition.
func BenchmarkPass(b *testing.B) {
	w := seeded(b, 100, 1000)
	w.pass(b.Context()) // the first pass scans everything
	for _, changed := range []int{1, 10, 100} {
		files := w.actives(changed)
		b.Run(fmt.Sprint(changed), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				b.StopTimer()
				w.change(files)
				b.StartTimer()
				w.pass(b.Context())
			}
		})
	}
}

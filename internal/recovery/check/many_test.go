package check

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/marker"
)

// listed is a store that has only the keys and sizes of objects. It counts the requests.
type listed struct {
	objstore.Store
	objects      []objstore.Info // in the order of their keys
	behind       int             // number of newest objects that listings omit
	lists, heads int
	mu           sync.Mutex // guards the counts
}

func (l *listed) count(n *int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*n++
}

func (l *listed) search(objects []objstore.Info, key string) (int, bool) {
	return slices.BinarySearchFunc(objects, key, func(o objstore.Info, key string) int { return strings.Compare(o.Key, key) })
}

func (l *listed) List(_ context.Context, prefix, after string, _ objstore.ListOptions) (objstore.Page, error) {
	l.count(&l.lists)
	objects := l.objects[:len(l.objects)-l.behind]
	i, found := l.search(objects, max(prefix, after))
	if found {
		i++
	}
	objects = objects[i:]
	end, _ := slices.BinarySearchFunc(objects, prefix, func(o objstore.Info, prefix string) int {
		if strings.HasPrefix(o.Key, prefix) {
			return -1
		}
		return 1
	})
	return objstore.Page{Objects: objects[:min(end, objstore.PageSize)], More: end > objstore.PageSize}, nil
}

func (l *listed) Head(_ context.Context, key string) (objstore.Info, error) {
	l.count(&l.heads)
	if i, found := l.search(l.objects, key); found {
		return l.objects[i], nil
	}
	return objstore.Info{}, objstore.ErrNotFound
}

// many is a backing directory with many remote segments.
type many struct {
	root  int
	store *listed
}

func newMany(tb testing.TB, partitions, segments int) many {
	tb.Helper()
	path := tb.TempDir()
	if err := tiertest.Generate(path, tiertest.Plan{Prefix: "p", Partitions: partitions, Segments: segments}); err != nil {
		tb.Fatal(err)
	}
	root, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = unix.Close(root) }) // read only
	m := many{root, &listed{}}
	state, err := backing.OpenState(root)
	if err != nil {
		tb.Fatal(err)
	}
	defer state.Close()
	lists := make([][]objstore.Info, partitions)
	var g errgroup.Group
	g.SetLimit(2)
	for n := range partitions {
		g.Go(func() (err error) {
			lists[n], err = objectsOf(state, filepath.Join(path, fmt.Sprintf("t-%d", n)))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		tb.Fatal(err)
	}
	m.store.objects = slices.Concat(lists...)
	slices.SortFunc(m.store.objects, func(a, b objstore.Info) int { return strings.Compare(a.Key, b.Key) })
	return m
}

// objectsOf returns the objects that the markers of a directory refer to.
func objectsOf(state *backing.State, path string) (list []objstore.Info, err error) {
	dir, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	names, err := linux.Names(dir)
	if err != nil {
		return nil, err
	}
	var partition bucket.Registration
	for _, name := range names {
		if !strings.HasSuffix(name, backing.RemoteSuffix) {
			continue
		}
		rec, err := marker.Read(dir, name)
		if err == nil && partition.Prefix == "" {
			partition, err = state.Registration(rec.Incarnation.String())
		}
		if err != nil {
			return nil, err
		}
		for _, o := range remote.Of(partition, rec).Objects() {
			list = append(list, objstore.Info{Key: o.Key, Size: o.Size})
		}
	}
	return list, nil
}

func (m many) check(tb testing.TB, progress func(Progress)) (Result, []Finding) {
	tb.Helper()
	rules, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		tb.Fatal(err)
	}
	var found []Finding
	r, err := Run(tb.Context(), Options{
		Root: m.root, Store: bucket.Plain(m.store), Rules: rules, MaxPerKind: 3,
		Report: func(f Finding) { found = append(found, f) }, Progress: progress,
	})
	if err != nil {
		tb.Fatal(err)
	}
	return r, found
}

// A check costs one request per 1000 objects, whether they exist or not, and reports the likely
// cause of missing objects.
func TestCheckOfMany(t *testing.T) {
	const partitions, segments, objects = 2, 600, 2
	whole := newMany(t, partitions, segments)
	all := whole.store.objects
	without := func(drop func(i int) bool) []objstore.Info {
		var out []objstore.Info
		for i, o := range all {
			if !drop(i) {
				out = append(out, o)
			}
		}
		return out
	}
	inPartition := func(i int) int { return i % (segments * objects) }
	for _, tc := range []struct {
		name                   string
		objects                []objstore.Info
		behind                 int
		files, lists, maxHeads int
		cause                  string
	}{
		{"all there", all, 0, 0, partitions * 2, 0, ""},
		{"an old listing", all, 20, 0, partitions * 2, 20, ""},
		{"an empty bucket", nil, 0, partitions * segments, partitions, partitions * confirmations, "check that the bucket and store.prefix are correct"},
		{"the oldest are gone", without(func(i int) bool { return inPartition(i) < 200*objects }), 0, partitions * 200, partitions, partitions * confirmations, "lifecycle rule"},
		{"some are gone", without(func(i int) bool { return inPartition(i)%100 == 0 }), 0, partitions * 12, partitions * 2, partitions * confirmations, "cleanup job"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m := many{whole.root, &listed{objects: tc.objects, behind: tc.behind}}
			var last Progress
			r, found := m.check(t, func(p Progress) { last = p })
			if r.Objects != partitions*segments*objects || last != (Progress{partitions * segments, partitions * segments}) {
				t.Errorf("got %+v, %+v", r, last)
			}
			if m.store.lists > tc.lists || m.store.heads > tc.maxHeads {
				t.Errorf("%d listings, %d HEADs", m.store.lists, m.store.heads)
			}
			if tc.files == 0 {
				if r.Findings > 0 {
					t.Errorf("found %+v", found)
				}
				return
			}
			if len(r.Groups) != 1 || len(found) != 3 {
				t.Fatalf("found %+v, %+v", r.Groups, found)
			}
			if g := r.Groups[0]; g.Files != int64(tc.files) || g.Partitions != partitions || g.Findings != r.Findings || !strings.Contains(g.Cause, tc.cause) {
				t.Errorf("got %+v", g)
			}
		})
	}
}

// Every kind has a description.
func TestKinds(t *testing.T) {
	for kind, a := range summaries {
		if a.problem == "" || a.cause == "" {
			t.Errorf("%s: %+v", kind, a)
		}
	}
}

// BenchmarkCheck checks 100,000 remote segments. The reported memory excludes the store's own
// listing.
func BenchmarkCheck(b *testing.B) {
	const partitions, segments = 100, 1000
	m := newMany(b, partitions, segments)
	var stats runtime.MemStats
	for b.Loop() {
		runtime.GC()
		runtime.ReadMemStats(&stats)
		before, most := stats.HeapAlloc, uint64(0)
		m.check(b, func(Progress) {
			runtime.ReadMemStats(&stats)
			most = max(most, stats.HeapAlloc-before)
		})
		b.ReportMetric(float64(most)/(1<<20), "heap-MiB")
		b.ReportMetric(float64(m.store.lists), "listings")
		b.ReportMetric(float64(m.store.heads), "HEADs")
		m.store.lists, m.store.heads = 0, 0
	}
}

//go:build ci

package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/daemon/volumeops"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// decoded runs a command with --json, which must exit with the given status.
func decoded[T any](w *world, code int, args ...string) (result T, stderr string) {
	w.t.Helper()
	r := w.run(append(args, "--json")...)
	if err := json.Unmarshal([]byte(r.stdout), &result); err != nil || r.code != code {
		w.t.Fatalf("tierfs %s: exit status %d, want %d; %v: %s%s", strings.Join(args, " "), r.code, code, err, r.stdout, r.stderr)
	}
	return result, r.stderr
}

// chunksFetched reads all segments and returns how many chunks that took from the store.
func (w *world) chunksFetched() int64 {
	w.t.Helper()
	before := w.status().Cache.Chunks
	w.readBack()
	return int64(w.status().Cache.Chunks - before)
}

func TestCacheDropAndWarm(t *testing.T) {
	w := newWorld(t, 4)
	w.mount("--cache-readahead-max", "0") // so that only reads fetch chunks
	w.must("evict", "--all", w.backingDir)
	names := slices.Sorted(maps.Keys(w.logs))
	first, each := filepath.Join(w.backingDir, names[0]), len(w.logs[names[0]])
	open, err := os.OpenFile(first, os.O_RDWR, 0) // as the broker opens it
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	w.readBack()
	for path, want := range map[string]int{w.backingDir: 3, filepath.Dir(first): 3, first: 1} {
		d, _ := decoded[volumeops.Dropped](w, 0, "cache", "drop", path, first)
		if d.ChunkCacheBytes != int64(want*each) || d.PageCacheBytes < d.ChunkCacheBytes || d.RemoteSegments != int64(want) {
			t.Errorf("drop %s: %+v", path, d)
		}
		if got := w.chunksFetched(); got != int64(want) {
			t.Errorf("drop %s: reads fetched %d chunks, want %d", path, got, want)
		}
	}
	if out := w.must("cache", "drop", w.backingDir); !strings.Contains(out, "3 evicted segments will be read from the store\nskipped 1 local segment (") {
		t.Errorf("drop: %s", out)
	}
	for _, fetched := range []int{3 * each, 0} {
		want := admin.WarmResult{Segments: 3, Bytes: int64(3 * each), CachedBytes: int64(3 * each), FetchedBytes: int64(fetched), LocalSegments: 1}
		if r, _ := decoded[admin.WarmResult](w, 0, "cache", "warm", w.backingDir); r != want {
			t.Errorf("warm: got %+v, want %+v", r, want)
		}
	}
	if got := w.chunksFetched(); got != 0 {
		t.Errorf("reads of warmed segments fetched %d chunks", got)
	}

	mapped, err := unix.Mmap(int(open.Fd()), 0, each, unix.PROT_READ, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		t.Fatal(err)
	}
	w.fails(1, []string{"remained cached", "mapped"}, "cache", "drop", first)
	if err := unix.Munmap(mapped); err != nil {
		t.Fatal(err)
	}
}

func TestCacheWarmTopic(t *testing.T) {
	w := newWorld(t, 4)
	w.addTopic("other")
	w.mount()
	w.must("evict", "--all", w.backingDir)
	all := w.status().Segments["remote"]
	for args, want := range map[string]int64{"--topic orders": 3, "--topic oth*": all - 3, "--topic orders --topic other": all} {
		r, _ := decoded[admin.WarmResult](w, 0, append([]string{"cache", "warm", w.backingDir}, strings.Fields(args)...)...)
		if r.Segments != want || want == 0 {
			t.Errorf("%s: got %+v, want %d segments", args, r, want)
		}
	}
	w.fails(1, []string{"ordres"}, "cache", "warm", "--topic", "ordres", w.backingDir)
	if r := w.run("cache", "warm", "--topic", "none-*", w.backingDir); r.code != 0 || !strings.Contains(r.stderr, "none-*") {
		t.Errorf("a wildcard that matches nothing: exit status %d: %s", r.code, r.stderr)
	}
	w.stop()
}

func TestCacheArguments(t *testing.T) {
	w := newWorld(t, 2)
	w.mount()
	m, _, err := mountinfo.At(w.backingDir)
	var out strings.Builder
	p := program{stdout: &out, stderr: &out, runDir: admin.RunDir, mountTable: func() ([]mountinfo.Mount, error) { return []mountinfo.Mount{m}, err }}
	if err := p.run(t.Context(), []string{"cache", "drop"}); err != nil || !strings.Contains(out.String(), "0 evicted segments") {
		t.Errorf("without a path: %v: %s", err, &out)
	}
	w.fails(1, []string{"orders-1", "not found"}, "cache", "drop", filepath.Join(w.backingDir, "orders-1"))
	w.fails(2, []string{"--since", "yesterday"}, "cache", "warm", "--since", "yesterday", w.backingDir)
	w.fails(2, []string{"no path"}, "cache", "warm")
	w.fails(2, []string{"dorp"}, "cache", "dorp")
	w.stop()
}

// TestCacheWarmSince checks that the time index selects the part of a segment to load, and that a
// cache that is too small is reported.
func TestCacheWarmSince(t *testing.T) {
	w := newWorld(t, 0)
	const records = 1000 // in each segment, of 4 KiB each
	for i := range uint64(4) {
		log, index, _ := segmenttest.Kafka(i*records, records/10, 10, 4096)
		name := fmt.Sprintf("orders-0/%020d", i*records)
		middle := binary.BigEndian.AppendUint64(nil, uint64(segmenttest.Time(i*records+499).UnixMilli()))
		w.write(name+".log", log)
		w.write(name+".index", index)
		w.write(name+".timeindex", binary.BigEndian.AppendUint32(middle, 499))
	}
	w.mount("--cache-size", "10 MiB", "--cache-chunk-size", "1 MiB")
	w.must("evict", "--all", w.backingDir)
	r, _ := decoded[admin.WarmResult](w, 0, "cache", "warm", "--since", segmenttest.Time(records+500).Format(time.RFC3339Nano), w.backingDir)
	if r.Segments != 2 || r.CachedBytes != r.Bytes || r.Bytes/4096/100 != 15 {
		t.Errorf("want one and a half segments: %+v", r)
	}
	r, stderr := decoded[admin.WarmResult](w, 1, "cache", "warm", w.backingDir)
	if r.Segments != 3 || r.CachedBytes == 0 || r.CachedBytes >= r.Bytes || !strings.Contains(stderr, "set cache.size to at least 17 MiB") {
		t.Errorf("%+v: %s", r, stderr)
	}
	if out := w.must("cache", "warm", "--since", "9999-01-01", w.backingDir); !strings.HasPrefix(out, "nothing to load") {
		t.Errorf("got %s", out)
	}
	w.stop()
}

// A bind mount of a partition must not be taken for the whole volume.
func TestCacheRefusesABindMountOfAPartition(t *testing.T) {
	w := newWorld(t, 2)
	w.mount()
	bound := t.TempDir()
	must(t, unix.Mount(filepath.Join(w.backingDir, "orders-0"), bound, "", unix.MS_BIND, ""))
	defer func() { must(t, unix.Unmount(bound, unix.MNT_DETACH)) }()
	w.fails(1, []string{"bind mount"}, "cache", "drop", bound)
}

//go:build system

package fs

import (
	"bytes"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	process "github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/internal/volume"
)

// wantDescriptors checks how many descriptors this process has of the files in dir.
func wantDescriptors(t *testing.T, when, dir string, want int) {
	t.Helper()
	open, err := process.OpenFiles(os.Getpid(), dir)
	check(t, err)
	if len(open) != want {
		t.Errorf("%s: %d descriptors, want %d", when, len(open), want)
	}
}

// generate replaces the volume with one that has count remote segments in t-0.
func (l *daemonChain) generate(count int) {
	l.f.abandon()
	check(l.t, l.volume.Close())
	check(l.t, os.RemoveAll(l.at(".tierfs")))
	check(l.t, tiertest.Generate(l.path, tiertest.Plan{Prefix: "p", Partitions: 1, Segments: count}))
	l.opts.Store, l.opts.Prefix = bucket.Plain(sim.New(sim.Options{})), "p"
	l.start()
}

// openPath opens a file in a subdirectory for writing.
func (l *daemonChain) openPath(path string) (node, fh uint64) {
	dir, name, _ := strings.Cut(path, "/")
	var entry fuse.EntryOut
	var out fuse.OpenOut
	l.ok("lookup", l.f.Lookup(nil, new(l.request(l.lookup(dir).NodeId)), strings.Clone(name), &entry))
	l.ok("open", l.f.Open(nil, &fuse.OpenIn{InHeader: l.request(entry.NodeId), Flags: unix.O_RDWR}, &out))
	return entry.NodeId, out.Fh
}

func generatedPath(i int, suffix string) string {
	return strings.TrimSuffix(segmentPath(i*1_000_000), ".log") + suffix
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// An evicted segment that is open with its indexes takes at most 2 KiB and no descriptor. The counts
// cover different loads of the hash tables.
func TestIdleSegmentCost(t *testing.T) {
	for _, count := range []int{1000, 1100, 1200} {
		l := newDaemonChain(t, volume.Options{})
		before := liveHeap()
		l.generate(count)
		for i := range count {
			for _, suffix := range []string{".log", ".index", ".timeindex"} {
				l.openPath(generatedPath(i, suffix))
			}
		}

		for _, when := range []string{"at first", "after a takeover"} {
			wantDescriptors(t, when, l.at("t-0"), 0)
			each := (liveHeap() - before) / count
			t.Logf("%d segments, %s: %d bytes each", count, when, each)
			if each > 2048 {
				t.Error("that is more than 2 KiB")
			}
			l.takeOver()
		}
	}
}

// An index has a descriptor from a write until the fsync, and once it has lost a name.
func TestDescriptorOfIndex(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.generate(1)
	dir, path := l.at("t-0"), generatedPath(0, ".index")
	node, fh := l.openPath(path)

	_, code := l.f.Write(nil, &fuse.WriteIn{InHeader: l.request(node), Fh: fh}, []byte("an entry"))
	l.ok("write", code)
	l.ok("flush", l.f.Flush(nil, &fuse.FlushIn{Fh: fh}))
	wantDescriptors(t, "after a write", dir, 1)
	l.ok("fsync", l.f.Fsync(nil, &fuse.FsyncIn{InHeader: l.request(node), Fh: fh}))
	wantDescriptors(t, "after the fsync", dir, 0)

	check(t, os.Link(l.at(path), l.at("outside")))
	l.ok("unlink", l.f.Unlink(nil, new(l.request(l.lookup("t-0").NodeId)), strings.TrimPrefix(path, "t-0/")))
	check(t, os.Remove(l.at("outside")))
	if got, code := l.read(fh); got != "an entry" {
		t.Errorf("the unlinked index has %q, %v", got, code)
	}
}

// The handle of a segment loses its descriptor at the eviction, and gets one back for a write.
func TestDescriptorOfSegment(t *testing.T) {
	m, opened, _ := openedByKafka(t)
	want, err := os.ReadFile(opened.Name())
	check(t, err)
	hasDescriptor := func() (found bool) {
		for _, o := range m.server.fs.handles.all() {
			o.node.mu.Lock()
			found = found || o.fd >= 0
			o.node.mu.Unlock()
		}
		return found
	}

	for range 2 {
		if hasDescriptor() {
			t.Error("an evicted segment has a descriptor")
		}
		_, err = opened.WriteAt(want[:10], 0)
		check(t, err)
		check(t, opened.Sync())
		got, err := os.ReadFile(m.backing(segmentPath(0)))
		if !bytes.Equal(got, want) || !hasDescriptor() {
			t.Fatalf("the rehydrated segment has wrong data or no descriptor: %v", err)
		}
		if n := m.tierOut(); n != 1 {
			t.Fatalf("%d evicted", n)
		}
	}
}

// Just after a takeover, no request takes the marker of an evicted segment for its data.
func TestRequestsBeforeScan(t *testing.T) {
	for name, seesSegment := range map[string]func(l *daemonChain, node, fh uint64) bool{
		"getattr": func(l *daemonChain, node, _ uint64) bool {
			var out fuse.AttrOut
			return l.f.GetAttr(nil, &fuse.GetAttrIn{InHeader: l.request(node)}, &out).Ok() && out.Size == tiertest.SegmentSize
		},
		"statx": func(l *daemonChain, node, _ uint64) bool {
			var out fuse.StatxOut
			return l.f.Statx(nil, &fuse.StatxIn{InHeader: l.request(node)}, &out).Ok() && out.Size == tiertest.SegmentSize
		},
		"setattr": func(l *daemonChain, node, _ uint64) bool {
			var out fuse.AttrOut
			in := fuse.SetAttrIn{SetAttrInCommon: fuse.SetAttrInCommon{InHeader: l.request(node), Valid: fuse.FATTR_MODE, Mode: 0o600}}
			return l.f.SetAttr(nil, &in, &out).Ok() && out.Size == tiertest.SegmentSize
		},
		"lseek": func(l *daemonChain, _, fh uint64) bool {
			var out fuse.LseekOut
			return l.f.Lseek(nil, &fuse.LseekIn{Fh: fh, Whence: unix.SEEK_HOLE}, &out).Ok() && out.Offset == tiertest.SegmentSize
		},
	} {
		l := newDaemonChain(t, volume.Options{Behind: true})
		l.generate(1)
		node, fh := l.openPath(segmentPath(0))
		l.takeOver()
		if !seesSegment(l, node, fh) {
			t.Errorf("%s does not see the segment", name)
		}
	}
}

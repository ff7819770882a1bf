//go:build system

package fs

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// daemonChain is a file system without a mount, served by one daemon after another. The test calls
// its handlers directly.
type daemonChain struct {
	t      *testing.T
	path   string
	root   int
	memory *session.Table
	kept   *keptFDs
	volume *volume.Volume
	f      *fileSystem
	step   func(string) // called at each durable step of the volume
	// rebuilding is called before the next daemon rebuilds its tables, unless it is nil.
	rebuilding func()
	unique     uint64
	logged     bytes.Buffer
	opts       volume.Options
}

func newDaemonChain(t *testing.T, opts volume.Options) *daemonChain {
	t.Helper()
	l := &daemonChain{t: t, path: t.TempDir(), kept: &keptFDs{fds: map[string]int{}}, unique: 100, opts: opts}
	var err error
	l.root, err = unix.Open(l.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	check(t, err)
	l.memory, err = session.NewTable()
	check(t, err)
	l.start()
	t.Cleanup(func() {
		l.f.OnUnmount()
		if len(l.kept.fds) > 0 {
			t.Errorf("kept at the end: %v", l.kept.names())
		}
		check(t, l.volume.Close())
		check(t, l.memory.Close())
		check(t, unix.Close(l.root))
	})
	return l
}

func (l *daemonChain) start() {
	l.t.Helper()
	opts := l.opts
	opts.Root = l.root
	opts.Step = func(s string) {
		if l.step != nil {
			l.step(s)
		}
	}
	var err error
	opts.Log = bugtest.Fatal(opts.Log)
	l.volume, err = volume.Open(context.Background(), opts)
	check(l.t, err)
	l.f, err = newFileSystem(context.Background(), complete(Options{
		Root: l.root, Volume: l.volume, Table: l.memory, Keeper: l.kept,
		Log: slog.New(slog.NewTextHandler(&l.logged, nil)), Metrics: metrics.New(prometheus.NewRegistry()).Fuse,
	}))
	check(l.t, err)
}

// takeOver ends this daemon and starts the next one, which gets only what a process could inherit.
func (l *daemonChain) takeOver() {
	l.t.Helper()
	l.step = nil
	l.f.abandon()
	check(l.t, l.volume.Close())
	again, err := session.OpenTable(l.memory.FD())
	check(l.t, err)
	check(l.t, l.memory.Close())
	l.memory = again
	l.opts.Takeover = true
	l.start()
	if l.rebuilding != nil {
		l.rebuilding()
	}
	l.f.rebuild()
	if !l.opts.Behind {
		l.f.finishRebuild()
	}
}

// request returns the header of a new request about a node.
func (l *daemonChain) request(node uint64) fuse.InHeader {
	l.unique += 2
	return fuse.InHeader{Unique: l.unique, NodeId: node, Caller: fuse.Caller{Owner: fuse.Owner{Uid: 7, Gid: 8}}}
}

// ok fails the test unless a request was answered with success.
func (l *daemonChain) ok(what string, code fuse.Status) {
	l.t.Helper()
	if !code.Ok() {
		l.t.Fatalf("%s: %v", what, code)
	}
}

func (l *daemonChain) at(name string) string { return filepath.Join(l.path, name) }

func (l *daemonChain) write(name, data string) {
	l.t.Helper()
	check(l.t, os.WriteFile(l.at(name), []byte(data), 0o644))
}

func (l *daemonChain) lookup(name string) fuse.EntryOut {
	l.t.Helper()
	var out fuse.EntryOut
	in := l.request(fuse.FUSE_ROOT_ID)
	l.ok("lookup", l.f.Lookup(nil, &in, name, &out))
	return out
}

func (l *daemonChain) open(name string, flags uint32) (node, fh uint64) {
	l.t.Helper()
	e := l.lookup(name)
	in := fuse.OpenIn{InHeader: l.request(e.NodeId), Flags: flags}
	var out fuse.OpenOut
	l.ok("open", l.f.Open(nil, &in, &out))
	return e.NodeId, out.Fh
}

func (l *daemonChain) read(fh uint64) (string, fuse.Status) {
	buf := make([]byte, 100)
	r, code := l.f.Read(nil, &fuse.ReadIn{Fh: fh, Size: 100}, buf)
	if !code.Ok() {
		return "", code
	}
	return string(buf[:r.Size()]), code
}

func (l *daemonChain) release(fh uint64) { l.f.Release(nil, &fuse.ReleaseIn{Fh: fh}) }

// backing lists the names in the backing directory with their contents.
func (l *daemonChain) backing() []string {
	l.t.Helper()
	var names []string
	for _, name := range readDir(l.t, l.path) {
		if name != ".tierfs" {
			names = append(names, name)
		}
	}
	return names
}

func (l *daemonChain) want(names ...string) {
	l.t.Helper()
	if got := l.backing(); !slices.Equal(got, names) {
		l.t.Errorf("backing directory: %q, want %q", got, names)
	}
}

// keptFDs is a Keeper in the test's process.
type keptFDs struct {
	mu   sync.Mutex
	fds  map[string]int
	puts int
	err  error
}

func (k *keptFDs) Put(name string, fd int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.puts++
	if k.err != nil {
		return k.err
	}
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	if err == nil {
		k.fds[name] = dup
	}
	return err
}

func (k *keptFDs) Drop(name string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if fd, ok := k.fds[name]; ok {
		delete(k.fds, name)
		return unix.Close(fd)
	}
	return nil
}

func (k *keptFDs) Take(name string) (int, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	fd, ok := k.fds[name]
	if !ok {
		return -1, false
	}
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	return dup, err == nil
}

func (k *keptFDs) Names() []string { return k.names() }

func (k *keptFDs) names() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var names []string
	for name := range k.fds {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// unmounted returns a file system without a mount. The test calls its handlers.
func unmounted(t *testing.T) *fileSystem { return newDaemonChain(t, volume.Options{}).f }

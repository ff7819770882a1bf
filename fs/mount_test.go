//go:build system

package fs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev/fusetest"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// childVar selects what this test binary does as a child process. Page faults on a mapping and
// reads of evicted data block a thread that the Go runtime believes to be running, so the process
// that serves a mount must not cause them itself.
const childVar = "TIERFS_FS_TEST_CHILD"

func TestMain(m *testing.M) {
	unix.Umask(0o022)
	if what := os.Getenv(childVar); what != "" {
		os.Exit(runChild(what, os.Args[1:]))
	}
	if err := startAborter(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	goleak.VerifyTestMain(m)
}

// A testMount is a real mount over a fresh directory.
type testMount struct {
	t          testing.TB
	backingDir string // path of the backing directory
	mnt        string
	root       int
	volume     *volume.Volume
	server     *Server
	reg        *prometheus.Registry
	log        *syncBuffer
	cfg        mountConfig // of the last start

	// These fields outlive each server of a mount that is taken over.
	keeper          *fakeKeeper
	stopper         fusetest.Stopper
	abandoned       []*Server // servers that were abandoned
	attr            *atomic.Pointer[RootAttr]
	suppressed      *atomic.Uint32 // the operation whose replies are suppressed
	replySuppressed chan struct{}

	interrupts *atomic.Int32 // INTERRUPTs that the servers received
}

type mountConfig struct {
	options   volume.Options
	fs        Options
	over      bool // mount over the backing directory
	prepare   func(src string)
	takeover  bool   // a successor can take the mount over
	writeback bool   // enable the write-back cache
	disk      string // location of the backing directory; "" for the default
}

// withWriteback enables the write-back cache.
func withWriteback(c *mountConfig) { c.writeback = true }

// writesVar puts every mount of a run into the write mode "writeback", to find differences between
// the modes.
const writesVar = "TIERFS_FS_TEST_WRITES"

// flush syncs a file through the mount, in another process.
func (m *testMount) flush(ctx context.Context, path string, _ uint64) error {
	out, err := child("fsync", filepath.Join(m.mnt, path)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func fsyncChild(args []string) error {
	f, err := os.Open(args[0])
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// complete sets the required functions and the log, unless the test has done so.
func complete(opt Options) Options {
	opt.Log = cmp.Or(opt.Log, slog.New(slog.DiscardHandler))
	opt.Alive = func() {}
	opt.Opened = func(int) error { return nil }
	opt.DirtyRoom = func() int64 { return math.MaxInt64 }
	if opt.PageCache == nil {
		opt.PageCache = pageCacheFor(128 << 20)
	}
	if opt.SetRootAttr == nil {
		opt.SetRootAttr = func(RootAttr) error { return unix.EPERM }
	}
	return opt
}

// pageCacheFor returns the Options.PageCache that allows the backing files a number of bytes.
func pageCacheFor(backing int64) func() int64 { return func() int64 { return 4 * backing } }

func mountTest(t testing.TB, configure ...func(*mountConfig)) *testMount {
	t.Helper()
	cfg := mountConfig{writeback: os.Getenv(writesVar) == "writeback"}
	for _, c := range configure {
		c(&cfg)
	}
	test, _, _ := strings.Cut(t.Name(), "/") // the report of a leftover mount then names the test
	base, err := os.MkdirTemp("", mountBase(os.Getpid())+test+"-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(base)) })
	check(t, os.Chmod(base, 0o755))
	m := &testMount{t: t, backingDir: filepath.Join(base, "src"), mnt: filepath.Join(base, "mnt"), log: &syncBuffer{}}
	if cfg.disk != "" {
		m.backingDir = filepath.Join(cfg.disk, "src")
	}
	check(t, os.Mkdir(m.backingDir, 0o755))
	check(t, os.Mkdir(m.mnt, 0o755))
	if cfg.over {
		m.mnt = m.backingDir
	}
	if cfg.prepare != nil {
		cfg.prepare(m.backingDir)
	}
	m.start(cfg)
	return m
}

func (m *testMount) start(cfg mountConfig) {
	t := m.t
	t.Helper()
	m.cfg = cfg
	var err error
	m.root, err = unix.Open(m.backingDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	check(t, err)
	root := m.root
	t.Cleanup(func() { check(t, unix.Close(root)) })
	log := slog.New(slog.NewTextHandler(m.log, nil))

	cfg.options.Root, cfg.options.Log = m.root, log
	if cfg.writeback {
		cfg.fs.Writeback, cfg.options.Writeback, cfg.options.Flush = true, true, m.flush
	}
	cfg.options.Log = bugtest.Fatal(cfg.options.Log)
	m.volume, err = volume.Open(context.Background(), cfg.options)
	check(t, err)
	t.Cleanup(m.close)

	m.reg = prometheus.NewRegistry()
	cfg.fs.Root, cfg.fs.Volume, cfg.fs.Mountpoint, cfg.fs.Log = m.root, m.volume, m.mnt, log
	cfg.fs.FsName = "test-volume"
	cfg.fs.Metrics = metrics.New(m.reg).Fuse
	if cfg.fs.RootAttr == (RootAttr{}) {
		cfg.fs.RootAttr = RootAttr{Mode: 0o755}
	}
	m.attr = new(atomic.Pointer[RootAttr])
	m.attr.Store(&cfg.fs.RootAttr)
	if cfg.fs.SetRootAttr == nil {
		cfg.fs.SetRootAttr = func(a RootAttr) error { m.attr.Store(&a); return nil }
	}
	m.supervise(&cfg.fs)
	cfg.fs = complete(cfg.fs)
	if cfg.takeover {
		m.enableTakeover(&cfg.fs)
	}
	m.cfg.fs, m.cfg.options = cfg.fs, cfg.options
	m.server, err = Mount(context.Background(), cfg.fs)
	check(t, err)
	if m.server.Writeback() != cfg.writeback {
		t.Fatalf("the write-back cache is on: %v", m.server.Writeback())
	}
	m.noPoll()
}

// close ends the server and the volume, once for each start.
func (m *testMount) close() {
	if m.server != nil {
		m.unmount()
		m.server = nil
	}
	m.releaseAbandoned()
	if m.volume != nil {
		check(m.t, m.volume.Close())
		m.volume = nil
	}
}

// restart stops the server and starts another over the same backing directory. No file may be open.
func (m *testMount) restart() {
	m.t.Helper()
	m.close()
	m.start(m.cfg)
}

// noPoll makes the kernel's first POLL fail before the Go runtime of this process,
// which also serves the mount, adds a file of it to its poller and waits.
func (m *testMount) noPoll() {
	fd, err := unix.Open(filepath.Join(m.mnt, ".go-fuse-epoll-hack"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	check(m.t, err)
	_, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	check(m.t, unix.Close(fd))
}

// unmountAlone is Unmount at a moment when no other test has a copy of the mount.
func (m *testMount) unmountAlone() error { return serial.Do(serial.Unmount, m.server.Unmount) }

// unmount always removes the mount, even if a failed test still has files open.
func (m *testMount) unmount() {
	if err := m.unmountAlone(); err != nil {
		m.t.Errorf("unmount: %v", err)
		if err := unix.Unmount(m.mnt, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			m.t.Errorf("detach: %v", err)
		}
	}
	select {
	case <-m.server.Done():
	case <-time.After(wait.Timeout()):
		m.t.Fatal("the server does not end")
	}
	if m.t.Failed() && m.log.String() != "" {
		m.t.Logf("log of the daemon:\n%s", m.log)
	}
}

// path returns the path of a name inside the mount.
func (m *testMount) path(name ...string) string {
	return filepath.Join(append([]string{m.mnt}, name...)...)
}

// backing returns the path of a name in the backing directory.
func (m *testMount) backing(name ...string) string {
	return filepath.Join(append([]string{m.backingDir}, name...)...)
}

// count returns how many requests of an operation the kernel has sent.
func (m *testMount) count(op metrics.FuseOp) int {
	m.t.Helper()
	families, err := m.reg.Gather()
	check(m.t, err)
	for _, family := range families {
		if family.GetName() != "tierfs_fuse_requests_total" {
			continue
		}
		for _, metric := range family.GetMetric() {
			if metric.GetLabel()[0].GetValue() == op.String() {
				return int(metric.GetCounter().GetValue())
			}
		}
	}
	m.t.Fatalf("no counter of %s", op)
	return 0
}

// as runs a shell script inside the mount as another user. The shell changes into the mount by
// itself: see command.
func (m *testMount) as(uid, gid uint32, script string) (string, error) {
	cmd := command("/bin/sh", "-c", `cd "$0" || exit 1; `+script, m.mnt)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: gid}}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// sh runs a script as root and fails the test when it does.
func (m *testMount) sh(script string) string {
	m.t.Helper()
	out, err := m.as(0, 0, script)
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// dropPages evicts a file's pages from the page cache.
func dropPages(t testing.TB, path string) {
	t.Helper()
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(fd)
	check(t, unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
}

func wantErrno(t testing.TB, what string, err error, want unix.Errno) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func stat(t testing.TB, path string) unix.Stat_t {
	t.Helper()
	var st unix.Stat_t
	check(t, unix.Lstat(path, &st))
	return st
}

func oneProc(t testing.TB) {
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// runChild is the main function of a child process.
func runChild(what string, args []string) int {
	child, ok := children[what]
	if !ok {
		fmt.Fprintln(os.Stderr, "no such child:", what)
		return 2
	}
	if err := child(args); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

var children = map[string]func(args []string) error{
	"abort":   abortChild,
	"lock":    lockChild,
	"fsync":   fsyncChild,
	"append":  appendChild,
	fullChild: fillChild, checkpointing: checkpointChild,
	"map":          mapChild,
	"write":        writeChild,
	"write mapped": writeMappedChild,
	"model":        modelChild,
	selfKilling:    selfKillingChild,
	rewriting:      rewriteChild,
	partitionsOf:   partitionsChild,
}

// child starts this test binary for one of children.
func child(what string, args ...string) *exec.Cmd {
	cmd := command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), childVar+"="+what)
	return cmd
}

//go:build system

package fs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/hanwen/go-fuse/v2/posixtest"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics"
)

// A request that a server has executed but not answered is replayed by the next server, which gives
// the same reply.
func TestSuccessorReplies(t *testing.T) {
	file := func(m *testMount) { check(m.t, os.WriteFile(m.path("file"), []byte("old"), 0o644)) }
	for name, tc := range map[string]struct {
		op      uint32
		prepare func(m *testMount)
		call    func(m *testMount) error
		after   string // output of a shell script afterwards
	}{
		"create": {35, nil, func(m *testMount) error {
			fd, err := unix.Open(m.path("new"), unix.O_CREAT|unix.O_EXCL|unix.O_RDWR|unix.O_CLOEXEC, 0o640)
			if err == nil {
				_, err = unix.Write(fd, []byte("data"))
				err = errors.Join(err, unix.Close(fd))
			}
			return err
		}, "cat new && stat -c %a new"},
		"mkdir":   {9, nil, func(m *testMount) error { return unix.Mkdir(m.path("new"), 0o750) }, "stat -c %a new"},
		"mknod":   {8, nil, func(m *testMount) error { return unix.Mknod(m.path("new"), unix.S_IFIFO|0o600, 0) }, "stat -c %F new"},
		"symlink": {6, nil, func(m *testMount) error { return unix.Symlink("target", m.path("new")) }, "readlink new"},
		"link":    {13, file, func(m *testMount) error { return unix.Link(m.path("file"), m.path("new")) }, "stat -c %h new"},
		"unlink":  {10, file, func(m *testMount) error { return unix.Unlink(m.path("file")) }, "ls -A"},
		"rmdir": {11, func(m *testMount) { check(m.t, os.Mkdir(m.path("dir"), 0o755)) },
			func(m *testMount) error { return unix.Rmdir(m.path("dir")) }, "ls -A"},
		"rename": {12, file, func(m *testMount) error { return unix.Rename(m.path("file"), m.path("new")) }, "ls -A; cat new"},
		"exchange": {45, func(m *testMount) { file(m); check(m.t, os.WriteFile(m.path("other"), []byte("other"), 0o644)) },
			func(m *testMount) error {
				return unix.Renameat2(unix.AT_FDCWD, m.path("file"), unix.AT_FDCWD, m.path("other"), unix.RENAME_EXCHANGE)
			}, "cat file other"},
		"open": {14, file, func(m *testMount) error {
			fd, err := unix.Open(m.path("file"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
			if err == nil {
				err = unix.Close(fd)
			}
			return err
		}, "cat file"},
		"write": {16, file, func(m *testMount) error {
			fd, err := unix.Open(m.path("file"), unix.O_WRONLY|unix.O_APPEND|unix.O_CLOEXEC, 0)
			if err == nil {
				_, err = unix.Write(fd, []byte("+new"))
				err = errors.Join(err, unix.Close(fd))
			}
			return err
		}, "cat file"},
		"truncate": {4, file, func(m *testMount) error { return unix.Truncate(m.path("file"), 1) }, "cat file"},
		"setxattr": {21, file, func(m *testMount) error {
			return unix.Setxattr(m.path("file"), "user.name", []byte("value"), unix.XATTR_CREATE)
		}, "cat file"},
	} {
		t.Run(name, func(t *testing.T) {
			m := mountTest(t, withTakeover)
			if tc.prepare != nil {
				tc.prepare(m)
			}
			answer := m.unanswered(tc.op, func() error { return tc.call(m) })
			m.takeOver()
			if err := <-answer; err != nil {
				t.Error(err)
			}
			got := m.sh(tc.after)
			n := mountTest(t)
			if tc.prepare != nil {
				tc.prepare(n)
			}
			check(t, tc.call(n))
			if want := n.sh(tc.after); got != want {
				t.Errorf("got %q, without a takeover %q", got, want)
			}
			m.waitReleased()
		})
	}
}

// Open files, including unlinked ones, open directories and locks survive many takeovers.
func TestHandlesOutliveServers(t *testing.T) {
	m := mountTest(t, withTakeover)
	f, err := os.Create(m.path("file"))
	check(t, err)
	unlinked, err := os.Create(m.path("unlinked"))
	check(t, err)
	check(t, os.Remove(m.path("unlinked")))
	check(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
	for i := range 20 {
		check(t, os.WriteFile(m.path(fmt.Sprint("entry", i)), nil, 0o644))
	}
	dir, err := os.Open(m.mnt)
	check(t, err)
	names, err := dir.Readdirnames(5)
	check(t, err)
	var want []byte
	for i := range 10 {
		m.takeOver()
		for _, f := range []*os.File{f, unlinked} {
			_, err := fmt.Fprintln(f, "line", i)
			check(t, err)
		}
		want = fmt.Appendln(want, "line", i)
	}
	for _, f := range []*os.File{f, unlinked} {
		got := make([]byte, len(want)+1)
		n, err := f.ReadAt(got, 0)
		if !bytes.Equal(got[:n], want) || !errors.Is(err, io.EOF) {
			t.Errorf("%s: %q, %v", f.Name(), got[:n], err)
		}
	}
	rest, err := dir.Readdirnames(-1)
	check(t, err)
	all := append(names, rest...)
	slices.Sort(all)
	if len(all) != 21 || len(slices.Compact(all)) != 21 {
		t.Errorf("a directory that is read over servers: %v", all)
	}
	other, err := unix.Open(m.path("file"), unix.O_RDWR|unix.O_CLOEXEC, 0)
	check(t, err)
	wantErrno(t, "lock", unix.Flock(other, unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK)
	check(t, errors.Join(unix.Close(other), f.Close(), unlinked.Close(), dir.Close()))
	wait.Eventually(t, "only the requests are kept", func() bool { return len(m.keeper.Names()) == 1 })
	m.waitReleased()
	if got := m.cfg.fs.Table.Takeovers(); got != 10 {
		t.Errorf("%d takeovers are counted", got)
	}
}

// A read that waits for the store keeps waiting after a takeover. Its process can still be killed,
// although the INTERRUPT for an earlier signal went to the first server, or the kernel sends none.
func TestColdReadersOutliveServer(t *testing.T) {
	t.Run("direct reads one after the other", func(t *testing.T) { coldReadersOutliveServer(t, true) })
	t.Run("direct reads side by side", func(t *testing.T) { coldReadersOutliveServer(t, false) })
}

func coldReadersOutliveServer(t *testing.T, noAsyncDirect bool) {
	m := tieredTest(t, withTakeover, func(c *mountConfig) { c.options.FetchTimeout, c.fs.noAsyncDirect = -1, noAsyncDirect })
	m.cfg.fs.noAsyncDirect = false // the next server finds out by itself
	m.fill(1, 200000)
	m.tierOut()
	dropPages(t, m.path(segmentPath(0)))
	fetching := make(chan struct{}, 100)
	release := make(chan struct{})
	m.store.SetHook(func(ctx context.Context, op, key string) error {
		fetching <- struct{}{}
		select {
		case <-release:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	defer m.store.SetHook(nil)
	start := func() *exec.Cmd {
		cmd := command("dd", "if="+m.path(segmentPath(0)), "of=/dev/null", "bs=4096", "count=1", "iflag=direct")
		check(t, cmd.Start())
		return cmd
	}
	before := m.count(metrics.OpRead)
	victim := start()
	<-fetching
	survivor := start()
	wait.Eventually(t, "both wait", func() bool { return m.cache.Stats().Waiting == 2 })
	check(t, victim.Process.Signal(unix.SIGUSR1)) // dd survives this signal
	wait.Eventually(t, "the kernel's interrupt", func() bool { return !noAsyncDirect || m.interrupts.Load() > 0 })
	m.takeOver()
	wait.Eventually(t, "the first server is done", func() bool { return m.count(metrics.OpRead) >= before+2 })
	check(t, victim.Process.Kill())
	dead := make(chan error, 1)
	go func() { dead <- victim.Wait() }()
	select {
	case err := <-dead:
		if err == nil {
			t.Error("the victim has read something")
		}
	case <-time.After(wait.Timeout()):
		t.Error("the victim does not die")
	}
	close(release)
	check(t, survivor.Wait())
}

// A server that cannot take the mount over returns an error, and another one still can.
func TestTakeOverRefused(t *testing.T) {
	m := mountTest(t, withTakeover)
	check(t, os.WriteFile(m.path("file"), []byte("data"), 0o644))
	fd := m.abandon()
	opt := m.cfg.fs
	opt.Fuse = fd
	request, reply := opt.Table.Init()
	other := bytes.Clone(reply)
	other[unsafe.Sizeof(fuse.OutHeader{})+unsafe.Offsetof(fuse.InitOut{}.Flags)] ^= 1
	check(t, opt.Table.SetInit(request, other))
	if _, err := TakeOver(t.Context(), opt); !errors.Is(err, ErrCannotTakeOver) {
		t.Errorf("another first exchange: %v", err)
	}
	check(t, opt.Table.SetInit(request, reply))
	opt.Fuse = 0
	if _, err := TakeOver(t.Context(), opt); !errors.Is(err, ErrCannotTakeOver) {
		t.Errorf("no connection: %v", err)
	}
	m.startSuccessor(fd)
	if got, err := os.ReadFile(m.path("file")); string(got) != "data" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// takeoverSeeds returns how many random sequences run with takeovers.
func takeoverSeeds() uint64 {
	if os.Getenv("TIERFS_SOAK") != "" {
		return modelSeeds()
	}
	return 1
}

// TestModelTakeOver is TestModel with takeovers.
func TestModelTakeOver(t *testing.T) {
	for seed := range takeoverSeeds() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := mountTest(t, withTakeover)
			stop := m.keepTakingOver(10*time.Millisecond, new(sync.Mutex))
			defer func() { t.Logf("%d takeovers", stop()) }()
			runModel(t, m, seed, false, nil)
		})
	}
}

// The POSIX tests pass while the mount is taken over every few milliseconds.
//
// OpenSymlinkRace is left out because it can fail with ESTALE. It opens a name that it keeps
// replacing. Only the daemon's descriptor keeps a replaced inode alive, so a takeover between LOOKUP
// and OPEN (or READLINK) frees the inode, and the next daemon answers ESTALE. The kernel repeats the
// lookup once, and returns the error if a second takeover hits the repetition. docs/reference/limits.md lists
// that limit. TestOpenOfReplacedAtTakeOver runs the same race with one takeover per call.
func TestPosixTakeOver(t *testing.T) {
	for _, name := range slices.DeleteFunc(posixTests(), func(name string) bool { return name == "OpenSymlinkRace" }) {
		t.Run(name, func(t *testing.T) {
			m := mountTest(t, withTakeover)
			stop := m.keepTakingOver(3*time.Millisecond, new(sync.Mutex))
			defer stop()
			posixtest.All[name](t, m.mnt)
		})
	}
}

// A server that can no longer read requests leaves the mount to the next one.
func TestUnreadableDevice(t *testing.T) {
	m := mountTest(t, withTakeover)
	check(t, os.WriteFile(m.path("file"), []byte("data"), 0o644))
	held, err := os.Open(m.path("file"))
	check(t, err)
	defer held.Close()
	fuse, err := unix.FcntlInt(uintptr(m.server.device.FD()), unix.F_DUPFD_CLOEXEC, 3)
	check(t, err)
	defer unix.Close(m.server.device.FD())
	check(t, unix.Dup3(m.root, m.server.device.FD(), unix.O_CLOEXEC)) // read(2) fails on the descriptor of a directory
	answer := make(chan error, 1)
	go func() {
		_, err := os.Stat(m.path("nothing"))
		answer <- err
	}()
	for what, end := range map[string]<-chan struct{}{"said": m.server.Failed(), "over": m.server.Done()} {
		select {
		case <-end:
		case <-time.After(wait.Timeout()):
			t.Fatalf("not %s", what)
		}
	}
	if !m.server.device.IsSilent() {
		t.Error("the old server still replies to its waiting requests")
	}
	if err := m.server.Err(); !errors.Is(err, unix.EISDIR) {
		t.Errorf("why it ended: %v", err)
	}
	m.abandoned = append(m.abandoned, m.server)
	m.reopen()
	m.startSuccessor(fuse)
	if err := <-answer; !errors.Is(err, unix.ENOENT) {
		t.Errorf("stat: %v", err)
	}
	if got, err := io.ReadAll(held); string(got) != "data" || err != nil {
		t.Errorf("read: %q, %v", got, err)
	}
}

// With the write-back cache, the kernel looks up every name again after a takeover.
func TestNamesAfterTakeover(t *testing.T) {
	m := mountTest(t, withTakeover, withWriteback)
	check(t, os.WriteFile(m.path("file"), nil, 0o644))
	stat(t, m.path("file"))
	lookups := m.count(metrics.OpLookup)
	stat(t, m.path("file"))
	if n := m.count(metrics.OpLookup) - lookups; n != 0 {
		t.Fatalf("%d lookups of what was looked up", n)
	}
	m.takeOver()
	wait.Eventually(t, "a lookup", func() bool {
		stat(t, m.path("file"))
		return m.count(metrics.OpLookup) > lookups
	})
}

package coldread

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func TestParseWriters(t *testing.T) {
	const info = "pos:\t0\nino:\t1057\n" +
		"tfd:        9 events:       1c data:                9  pos:0 ino:4d2 sdev:8\n" +
		"tfd:       12 events:       19 data:                c  pos:0 ino:4d3 sdev:8\n"
	if got := slices.Collect(maps.Keys(parseWriters(info))); !slices.Equal(got, []string{"9 4d2 sdev:8\n"}) {
		t.Errorf("got %q", got)
	}
	if got := parseWriters("pos:\t0\nino:\t1057\n"); got != nil {
		t.Errorf("an ordinary file has the writers %v", got)
	}
}

// An abort lasts while the thread polls a connection that cannot be written to, and no longer. It
// survives a takeover.
func TestAbortLastsUntilTheConnectionIsGone(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	must(err)
	defer unix.Close(epoll)
	quit, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	must(err)
	defer unix.Close(quit)
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	must(err)
	defer unix.Close(pair[0])
	defer unix.Close(pair[1])
	for err == nil {
		_, err = unix.Write(pair[0], make([]byte, 64<<10))
	}
	must(unix.EpollCtl(epoll, unix.EPOLL_CTL_ADD, quit, &unix.EpollEvent{Events: unix.EPOLLIN}))
	must(unix.EpollCtl(epoll, unix.EPOLL_CTL_ADD, pair[0], &unix.EpollEvent{Events: unix.EPOLLOUT}))
	var network sync.WaitGroup
	tids := make(chan int)
	network.Go(func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		tids <- unix.Gettid()
		for err := error(unix.EINTR); err == unix.EINTR; {
			_, err = unix.EpollWait(epoll, make([]unix.EpollEvent, 1), -1)
		}
	})
	defer network.Wait()
	defer unix.Write(quit, []byte{1, 0, 0, 0, 0, 0, 0, 1})
	tid := uint32(<-tids)
	wait.Eventually(t, "the thread to enter epoll_wait", func() bool { return callOf(tid).fd == int64(epoll) })

	limited, cancel := context.WithTimeout(t.Context(), 20*abortPoll)
	defer cancel()
	awaitWriters(limited, tid)
	if limited.Err() == nil {
		t.Error("the abort has ended while its connection may still send")
	}
	table, err := session.NewTable()
	must(err)
	defer table.Close()
	var previous, a Aborts
	stopped, stop := context.WithCancel(t.Context())
	previous.Resume(stopped, table)
	previous.count(tid, 1, 1)
	previous.watch(stopped, tid, 1)
	stop()
	previous.Wait()
	a.Resume(t.Context(), table)
	if !a.Pending(1) || !a.Refuses(tid, 1) || a.Pending(2) || a.Refuses(tid, 2) || a.Refuses(tid+1, 1) {
		t.Error("an abort is to concern one thread and one file")
	}
	must(unix.EpollCtl(epoll, unix.EPOLL_CTL_DEL, pair[0], nil))
	a.Wait()
	if a.Pending(1) || len(a.pending) > 0 || len(table.Aborts()) > 0 {
		t.Errorf("left over: %v, and %v in the table", a.pending, table.Aborts())
	}
}

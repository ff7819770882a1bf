package coldread

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const buffer = 0x7f8000001000

func preadLine(size, off int64) string {
	return fmt.Sprintf("%d %#x %#x %#x %#x 0x0 0x0 0x7ffd3144a388 0x7f82f3cfe2ad\n", unix.SYS_PREAD64, segmentFD, buffer, size, off)
}

func TestParseCall(t *testing.T) {
	for line, want := range map[string]call{
		"":                          {},
		"running\n":                 {},
		"-1 0x7ffd31 0x7f82f3\n":    {},
		preadLine(17, 5<<30):        {lookupCall, segmentFD, buffer},
		preadLine(61, 0):            {lookupCall, segmentFD, buffer},
		preadLine(1<<20, 1):         {lookupCall, segmentFD, buffer},
		preadLine(tlsRead, 1):       {tlsCall, segmentFD, buffer},
		preadLine(60, 1):            {shortCall, segmentFD, buffer},
		"1000 0x1 0x2 0x3 0x4 0x5 ": {kind: otherCall, fd: 1},
		fmt.Sprint(unix.SYS_FUTEX, " 0x1 0x2 0x3 0x4"):       {kind: parkedCall, fd: 1},
		fmt.Sprint(unix.SYS_EPOLL_PWAIT, " 0x1 0x2 0x3 0x4"): {kind: pollCall, fd: 1},
	} {
		if got := parseCall(line); got != want {
			t.Errorf("%q: got %+v, want %+v", line, got, want)
		}
	}
}

func FuzzParseCall(f *testing.F) {
	f.Add(preadLine(17, 4096))
	f.Add("running")
	f.Fuzz(func(t *testing.T, line string) {
		if c := parseCall(line); c.kind <= otherCall && c.connection != 0 {
			t.Errorf("%q reads no file, but is %+v", line, c)
		}
	})
}

// callOf parses the kernel's real description of a sleeping thread.
func TestCallOfARealThread(t *testing.T) {
	file, err := os.CreateTemp(t.TempDir(), "segment")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	const size = 64 << 20 // more than a socket buffers
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err = errors.Join(err, file.Truncate(size)); err != nil {
		t.Fatal(err)
	}
	fd, tids := int(file.Fd()), make(chan int)
	var sender sync.WaitGroup
	sender.Go(func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		tids <- unix.Gettid()
		for err := error(nil); err == nil || err == unix.EINTR; {
			_, err = unix.Sendfile(pair[0], fd, new(int64), size)
		}
	})
	tid, c := uint32(<-tids), call{}
	wait.Eventually(t, "the thread to enter sendfile", func() bool {
		c = callOf(tid)
		return c.kind == sendfileCall
	})
	if want := (call{kind: sendfileCall, fd: int64(fd), connection: int64(pair[0])}); c != want {
		t.Errorf("got %+v, want %+v", c, want)
	}
	if all := threadsOf(tid, func(string) bool { return true }); !slices.Contains(all, tid) {
		t.Errorf("thread %d is not among %v", tid, all)
	}
	unix.Close(pair[1])
	sender.Wait()
	unix.Close(pair[0])
}

//go:build system

package fusedev

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"sync"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev/fusetest"
	"github.com/tierfs/tierfs/fs/session"
)

// crashVar makes the test binary a child that dies in one of the ways in crashes, in a goroutine that
// replays the request poisonID.
const (
	crashVar = "TIERFS_FUSEDEV_TEST_CRASH"
	poisonID = 4242
)

func TestMain(m *testing.M) {
	if how := os.Getenv(crashVar); how != "" {
		fmt.Fprintln(os.Stderr, crashChild(how))
		os.Exit(2)
	}
	goleak.VerifyTestMain(m)
}

// crashes are ways for a daemon to die. named is set if the next daemon must be able to identify
// the poison request.
var crashes = map[string]struct {
	end   func()
	named bool
}{
	"panic":                    {func() { panic("one\n\ngoroutine 1 [running]:") }, true},
	"panic in a handler":       {func() { defer func() { CrashOnPanic(recover()) }(); panic("one") }, true},
	"nil pointer":              {func() { _ = *(*int)(nil) }, true},
	"goroutine of the request": {func() { go panic("one"); select {} }, true},
	"stack overflow":           {func() { debug.SetMaxStack(1 << 16); _ = deep(0) }, true},
	"fatal error":              {func() { new(sync.Mutex).Unlock() }, true},
	"bus error":                {func() { os.Exit(int(beyondEnd()[0])) }, true},
	"hang":                     {func() { hang(false) }, true},
	"hang behind a slow one":   {func() { hang(true) }, false},
	"panic of something else":  {func() { unlabelled <- struct{}{}; select {} }, false},
	"killed":                   {func() { _ = unix.Kill(unix.Getpid(), unix.SIGKILL); select {} }, false},
	"watchdog":                 {func() { _ = unix.Tgkill(unix.Getpid(), unix.Gettid(), unix.SIGABRT); select {} }, false},
}

// hang replays two requests as the successor of a hung daemon would: the WRITE poisonID, whose
// handler never releases a lock, and then a READ. A slow handler takes the lock only after the
// daemon has stopped waiting for it and has checked the lock.
func hang(slow bool) {
	pprof.SetGoroutineLabels(context.Background())
	var lock sync.Mutex
	looked := make(chan struct{})
	raw := &scripted{writev: func(*fuse.WriteIn, [][]byte) (uint32, fuse.Status) {
		if slow {
			<-looked
		}
		lock.Lock()
		return 0, fuse.OK
	}, read: func(<-chan struct{}, *fuse.ReadIn, []byte) (fuse.ReadResult, fuse.Status) { select {} }}
	d := New(-1, testOptions(raw, 0))
	d.requests, _ = session.NewRequests(func([]byte) {})
	d.lastCrash = "SIGABRT: abort"
	slots := []session.RequestSlot{d.requests.Take(), d.requests.Take()}
	copy(slots[0].Buffer(), fusetest.Request(opRead, poisonID+2, 5, readBody(4096)))
	copy(slots[1].Buffer(), fusetest.Request(opWrite, poisonID, 5, writeBody(nil)))
	rest := d.replaySerially(slots, func() { lock.Lock(); defer lock.Unlock(); close(looked) })
	if len(rest) != 1 || message(rest[0].Request()).unique() != poisonID+2 {
		os.Exit(0) // no crash: the test fails
	}
	pprof.SetGoroutineLabels(context.Background())
	panic("no request caused this")
}

// deep needs more stack than a goroutine may have.
func deep(n int) int {
	if n == 1<<30 {
		return 0
	}
	return deep(n+1) + 1
}

// beyondEnd returns mapped memory beyond the end of an empty file.
func beyondEnd() []byte {
	fd, _ := unix.MemfdCreate("empty", 0)
	p, _ := unix.Mmap(fd, 0, 4096, unix.PROT_READ, unix.MAP_SHARED)
	return p
}

var unlabelled = make(chan struct{})

func crashChild(how string) error {
	if err := debug.SetCrashOutput(os.NewFile(3, "crash"), debug.CrashOptions{}); err != nil {
		return err
	}
	go func() { <-unlabelled; panic("not the request") }()
	go func() {
		labelGoroutine(poisonID)
		crashes[how].end()
	}()
	select {}
}

// The request that crashed two daemons gets EIO, and the others are answered. The same READ is not
// tried again until a daemon is killed or upgraded.
func TestPoisonRequestIsRefused(t *testing.T) {
	const report = "panic: one\n\ngoroutine 7 [running labels:{\"repeated request\": \"1002\"}]:\nmain.main()\n"
	var mu sync.Mutex
	var read []uint64
	first, kernel := pipedDevice(t, &scripted{read: func(_ <-chan struct{}, in *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
		mu.Lock()
		defer mu.Unlock()
		read = append(read, in.Offset)
		return InPlace(0), fuse.OK
	}})
	readAt := func(unique, offset uint64) []byte {
		body := readBody(4096)
		binary.NativeEndian.PutUint64(body[8:], offset)
		return fusetest.Request(opRead, unique, 5, body)
	}
	for i := range uint64(3) { // the first daemon dies with three requests
		slot := first.requests.Take()
		copy(slot.Buffer(), readAt(opUnique+2*i, i<<20))
		first.requests.Shrink(slot)
	}
	for _, life := range []struct {
		last    crashReport
		waiting int // requests of the previous daemon
		refused bool
	}{{report, 3, true}, {"panic: another\n\ngoroutine 8 [running]:\n", 0, true}, {"", 0, false}, {report, 0, false}} {
		requests, err := session.OpenRequests(first.requests.FD(), func([]byte) {})
		check(t, err)
		d := New(first.fd, Options{Protocol: first.opt.Protocol, Log: first.opt.Log})
		d.requests, d.lastCrash = requests, life.last
		s := fusetest.NewStopper(t)
		d.opt.Receive = s.Receive
		slots, err := d.FindUnanswered()
		check(t, err)
		for range slots {
			receiveReply(t, kernel) // the probe for whether the kernel is still waiting
		}
		if len(slots) != life.waiting {
			t.Fatalf("after %q %d requests are left", life.last, len(slots))
		}
		slots = d.RefusePoisonRequest(slots, func(uint64) string { return "file" })
		if life.waiting > 0 {
			if unique, errno, _ := receiveReply(t, kernel); unique != 1002 || errno != unix.EIO {
				t.Errorf("request %d got %v", unique, errno)
			}
		}
		d.Resume(slots, func() {})
		for range slots {
			if unique, errno, _ := receiveReply(t, kernel); unique == 1002 || errno != 0 {
				t.Errorf("request %d got %v", unique, errno)
			}
		}
		send(t, kernel, readAt(2000, 1<<20))
		if _, errno, _ := receiveReply(t, kernel); (errno == unix.EIO) != life.refused {
			t.Errorf("after %q the same READ got %v", life.last, errno)
		}
		s.End(d)
		s.Close()
		d.Close()
	}
	slices.Sort(read)
	if want := []uint64{0, 1 << 20, 1 << 20, 2 << 20}; !slices.Equal(read, want) {
		t.Errorf("read were %v, not %v", read, want)
	}
}

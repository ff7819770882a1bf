//go:build system

package fs

import (
	"os"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
)

// connected returns a connection to the kernel whose descriptor is fd.
func connected(t *testing.T, fd int) *connection { return &connection{base: t.Context(), fuseFD: fd} }

func working(t *testing.T) *connection {
	null, err := os.Open("/dev/null")
	check(t, err)
	t.Cleanup(func() { check(t, null.Close()) })
	return connected(t, int(null.Fd()))
}

func closedChannel() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// An interrupted request continues while its caller is alive.
func TestSignalDoesNotEndRequest(t *testing.T) {
	caller := command("sleep", "1000")
	check(t, caller.Start())
	t.Cleanup(func() { _ = caller.Process.Kill(); _ = caller.Wait() })
	r := working(t).request(closedChannel(), uint32(caller.Process.Pid))
	defer r.stop()
	select {
	case <-r.Done():
		t.Error("ended")
	case <-time.After(2 * killPoll):
	}
	if r.Err() != nil {
		t.Error(r.Err())
	}
}

// An interrupted request whose caller no longer exists ends with EINTR.
func TestRequestEndsWithItsCaller(t *testing.T) {
	gone := command("true")
	check(t, gone.Run())
	r := working(t).request(closedChannel(), uint32(gone.Process.Pid))
	defer r.stop()
	<-r.Done()
	if errnoOf(r.Err()) != unix.EINTR {
		t.Error(r.Err())
	}
}

// An interrupted request without a known caller ends when the kernel's connection is
// broken.
func TestRequestEndsWithTheConnection(t *testing.T) {
	var pipe [2]int
	check(t, unix.Pipe2(pipe[:], unix.O_CLOEXEC))
	check(t, unix.Close(pipe[0])) // the other end polls POLLERR now
	defer unix.Close(pipe[1])
	r := connected(t, pipe[1]).request(closedChannel(), 0)
	defer r.stop()
	<-r.Done()
}

// Stopping a request wakes any goroutine that still waits on its Done channel.
func TestRequestEndsWithItsHandler(t *testing.T) {
	r := working(t).request(nil, 1)
	done := r.Done()
	r.stop()
	<-done
}

// Asking a request for its error does not start the watching of its caller.
func TestRequestCostsNothingUnlessWaitedFor(t *testing.T) {
	r := working(t).request(nil, 1)
	if r.Err() != nil || r.waitCtx != nil {
		t.Error("a new request has an error or a wait context")
	}
	r.stop()
}

// A replayed request ends when its caller has exited, even without an INTERRUPT, which may have
// gone to the previous daemon.
func TestReplayedRequestEndsWithItsCaller(t *testing.T) {
	gone := command("true")
	check(t, gone.Run())
	c := working(t)
	in := fuse.InHeader{Unique: 8, Caller: fuse.Caller{Pid: uint32(gone.Process.Pid)}}
	first := c.requestOf(nil, &in)
	defer first.stop()
	select {
	case <-first.Done():
		t.Error("the request ended without an interrupt")
	case <-time.After(2 * killPoll):
	}
	in.Unique |= fusedev.ReplayedBit
	again := c.requestOf(nil, &in)
	defer again.stop()
	<-again.Done()
	if fusedev.OriginalUnique(in.Unique) != 8 || fusedev.IsReplayed(fusedev.OriginalUnique(in.Unique)) {
		t.Errorf("the first number of %#x", in.Unique)
	}
}

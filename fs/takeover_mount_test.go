//go:build system

package fs

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev/fusetest"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/internal/volume"
)

// supervise gives a mount the table and the keeper that outlive its servers.
func (m *testMount) supervise(opt *Options) {
	table, err := session.NewTable()
	check(m.t, err)
	m.keeper = &fakeKeeper{kept: map[string]int{}}
	opt.Table, opt.Keeper = table, m.keeper
}

// enableTakeover lets a test end a server as a kill would.
func (m *testMount) enableTakeover(opt *Options) {
	m.stopper = fusetest.NewStopper(m.t)
	opt.receive = m.stopper.Receive
	m.suppressed, m.replySuppressed, m.interrupts = new(atomic.Uint32), make(chan struct{}, 1), new(atomic.Int32)
	opt.beforeReply = func(op uint32) {
		const opInterrupt = 36
		if op == opInterrupt {
			m.interrupts.Add(1)
		}
		if m.suppressed.CompareAndSwap(op, 0) {
			m.server.device.Silence()
			m.replySuppressed <- struct{}{}
		}
	}
}

// releaseAbandoned waits for the earlier servers and releases what they have left.
func (m *testMount) releaseAbandoned() {
	for _, s := range m.abandoned {
		select {
		case <-s.Done():
		case <-time.After(wait.Timeout()):
			m.t.Fatal("a server that was left does not end")
		}
	}
	m.abandoned = nil
	if m.keeper == nil {
		return
	}
	if names := m.keeper.Names(); len(names) > 0 {
		m.t.Errorf("still kept after the mount: %v", names)
	}
	m.keeper.close()
	if m.cfg.takeover {
		m.stopper.Close()
	}
	check(m.t, m.cfg.fs.Table.Close())
	m.keeper = nil
}

// takeOver ends the server as a kill would, opens the volume again, and starts another server that
// takes the mount over.
func (m *testMount) takeOver() {
	m.t.Helper()
	fd := m.abandon()
	m.reopen()
	m.startSuccessor(fd)
}

// abandon stops the server immediately, as a kill would. No further reply is written, and all state
// stays as it is for the next daemon. It returns the descriptor of /dev/fuse once all handlers have
// returned. The server's Done may have to wait for the next daemon if a notification is blocked.
func (m *testMount) abandon() (fuse int) {
	s := m.server
	s.device.Silence()
	m.stopper.End(s.device)
	select {
	case <-s.abandoned:
	case <-s.done: // the mount was gone before
	}
	m.abandoned = append(m.abandoned, s)
	return s.device.FD()
}

// reopen opens the volume as the next daemon does: with the inherited lock.
func (m *testMount) reopen() {
	m.t.Helper()
	lock, err := unix.FcntlInt(uintptr(m.volume.Disk.LockFD()), unix.F_DUPFD_CLOEXEC, 3)
	check(m.t, err)
	check(m.t, m.volume.Close())
	m.volume = nil
	opt := m.cfg.options
	opt.Lock, opt.Takeover = lock, true
	opt.Log = bugtest.Fatal(opt.Log)
	v, err := volume.Open(context.Background(), opt)
	check(m.t, errors.Join(err, unix.Close(lock)))
	m.volume, m.cfg.fs.Volume = v, v
}

func (m *testMount) startSuccessor(fd int) {
	m.t.Helper()
	opt := m.cfg.fs
	opt.Fuse, opt.RootAttr = fd, *m.attr.Load()
	s, err := TakeOver(context.Background(), opt)
	if err != nil {
		m.t.Fatalf("take over: %v", err) // the mount now answers no request: see unmount
	}
	m.server = s
}

// keepTakingOver takes the mount over repeatedly until stop is called. Between takeovers it sleeps
// for up to pause plus the duration of the last takeover, so that a slow machine makes progress
// too. Meanwhile, m.server and the volume may be used only with serving locked. stop returns the
// number of takeovers.
func (m *testMount) keepTakingOver(interval time.Duration, serving sync.Locker) (stop func() int) {
	quit, done := make(chan struct{}), make(chan struct{})
	times, took := 0, time.Duration(0)
	interval *= time.Duration(slowness(m.t))
	go func() {
		defer close(done)
		for {
			select {
			case <-quit:
				return
			case <-time.After(took + rand.N(interval)):
			}
			serving.Lock()
			began := time.Now()
			m.takeOver()
			took = time.Since(began)
			serving.Unlock()
			times++
		}
	}()
	return func() int {
		close(quit)
		<-done
		return times
	}
}

func withTakeover(c *mountConfig) { c.takeover = true }

// unanswered starts a call, and returns when the call's request op has been executed. The server
// sends no reply to that request or to any later one. answer receives the result of the call.
func (m *testMount) unanswered(op uint32, call func() error) (answer chan error) {
	m.t.Helper()
	m.suppressed.Store(op)
	answer = make(chan error, 1)
	go func() { answer <- call() }()
	select {
	case <-m.replySuppressed:
	case err := <-answer:
		m.t.Fatalf("the request was not interrupted: %v", err)
	case <-time.After(wait.Timeout()):
		m.t.Fatal("the kernel does not send the request")
	}
	return answer
}

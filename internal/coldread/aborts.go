package coldread

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
)

const (
	// abortLimit is the maximum duration of an abort. Kafka closes an idle connection after that
	// time.
	abortLimit = 10 * time.Minute
	// abortPoll is the first and shortest time between two inspections of a network thread.
	abortPoll = 2 * time.Millisecond
	// pollWithin is the time within which a network thread is seen in its poll call. Other threads
	// are never seen in one.
	pollWithin = 30 * time.Second
)

// Aborts make a Kafka before 4.5 close a TLS connection after a read has failed.
//
// If the read was not the first of a call to SslTransportLayer.transferFrom, that method swallows
// the error, and its next call sends the stale content of its buffer as file data. Only the
// consumer's CRC check, if it is enabled, would notice. However, each call begins with an fstat(2)
// of the segment, and an error there closes the connection. After a failed read, the thread's fstat
// calls on that segment therefore fail until the connection is closed.
//
// tierfs does not know which connection is affected, only that the thread polls it for writing
// until it is closed. An abort therefore ends when every such connection has been closed or has
// finished writing.
//
// The zero value is ready to use, and the methods are safe for concurrent use.
type Aborts struct {
	table    AbortTable   // nil if aborts are not preserved
	active   atomic.Int32 // the sum of pending
	watchers sync.WaitGroup

	mu      sync.Mutex                // guards pending; a leaf lock
	pending map[uint64]map[uint32]int // the number of aborts, by file and thread
}

// AbortTable preserves aborts for the next daemon. *session.Table implements it. Its methods are called
// with a lock held and must not block.
type AbortTable interface {
	Aborts() []session.Abort
	AddAbort(session.Abort) bool
	DropAbort(session.Abort)
}

// Resume continues the aborts of the previous daemon, and saves later ones in the table. The caller must
// call it before it serves a request. ctx is as for Begin.
func (a *Aborts) Resume(ctx context.Context, table AbortTable) {
	inherited := table.Aborts()
	for _, abort := range inherited {
		a.count(abort.Thread, abort.Node, 1)
	}
	a.table = table
	for _, abort := range inherited {
		a.watch(ctx, abort.Thread, abort.Node)
	}
}

// Begin begins an abort before a READ of a thread fails: see [Abort]. The caller must invalidate the
// kernel's cached attributes of the file before it fails the READ, and keep them invalid while
// Pending is true. When ctx is done, the abort is left to the next daemon.
func (a *Aborts) Begin(ctx context.Context, tid uint32, file uint64) {
	if a.has(tid, file) { // the thread is no sender, because the fstat(2) of a send would have failed
		return
	}
	a.count(tid, file, 1)
	a.watch(ctx, tid, file)
}

func (a *Aborts) has(tid uint32, file uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.pending[file][tid] > 0
}

// watch ends an abort in the background when the thread's connection is closed.
func (a *Aborts) watch(ctx context.Context, tid uint32, file uint64) {
	a.watchers.Go(func() {
		limited, cancel := context.WithTimeout(ctx, abortLimit)
		defer cancel()
		awaitWriters(limited, tid)
		if ctx.Err() == nil {
			a.count(tid, file, -1)
		}
	})
}

// count adds n, which is 1 or -1, to the aborts of a thread and a file.
func (a *Aborts) count(tid uint32, file uint64, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending == nil {
		a.pending = map[uint64]map[uint32]int{}
	}
	if a.pending[file] == nil {
		a.pending[file] = map[uint32]int{}
	}
	before := a.pending[file][tid]
	a.pending[file][tid] += n
	if before+n == 0 {
		delete(a.pending[file], tid)
	}
	switch abort := (session.Abort{Thread: tid, Node: file}); {
	case a.table == nil:
	case before == 0:
		a.table.AddAbort(abort) // if the table is full, this abort does not survive a takeover
	case before+n == 0:
		a.table.DropAbort(abort)
	}
	if len(a.pending[file]) == 0 {
		delete(a.pending, file)
	}
	a.active.Add(int32(n))
}

// Pending reports whether an abort is in progress for the file. It costs one atomic load if there
// are no aborts at all.
func (a *Aborts) Pending(file uint64) bool {
	if a.active.Load() == 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.pending[file] != nil
}

// Refuses reports whether a request of thread tid for the file's attributes must fail. A request by
// path never fails, because it does not belong to a send, and Kafka would take its log directory
// offline.
func (a *Aborts) Refuses(tid uint32, file uint64) bool {
	if !a.has(tid, file) {
		return false
	}
	c := settledCall(callOf, tid, settleTime)
	return c.kind == unknownCall || (c.kind != hiddenCall && !c.readsFile() && c.hasDescriptor())
}

// Wait returns when all aborts have ended or have been left to the next daemon.
func (a *Aborts) Wait() { a.watchers.Wait() }

// awaitWriters returns when each connection that thread tid polls for writing has stopped writing.
func awaitWriters(ctx context.Context, tid uint32) {
	var epoll int64
	var writers map[string]bool // nil until the thread has been seen in its poll call
	for began := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(abortPoll+time.Since(began)/16, time.Second)):
		}
		if writers != nil {
			now := parseWriters(fdInfo(tid, epoll))
			maps.DeleteFunc(writers, func(connection string, _ bool) bool { return !now[connection] })
		} else if c := callOf(tid); c.kind == hiddenCall || time.Since(began) > pollWithin {
			return // the thread has ended, or is a request handler
		} else if c.kind == pollCall {
			epoll = c.fd
			writers = parseWriters(fdInfo(tid, c.fd))
		}
		if writers != nil && len(writers) == 0 {
			return
		}
	}
}

// parseWriters returns the files that an epoll descriptor watches for writing, or nil for another
// kind of descriptor. Its fdinfo has lines such as "tfd: 9 events: 1c data: 9 pos:0 ino:4d2 sdev:8".
func parseWriters(info string) (writers map[string]bool) {
	for line := range strings.Lines(info) {
		var fd, events uint64
		if _, err := fmt.Sscanf(line, "tfd: %d events: %x", &fd, &events); err != nil {
			continue
		}
		if writers == nil {
			writers = map[string]bool{}
		}
		if _, inode, _ := strings.Cut(line, "ino:"); events&unix.EPOLLOUT != 0 {
			writers[fmt.Sprint(fd, " ", inode)] = true
		}
	}
	return writers
}

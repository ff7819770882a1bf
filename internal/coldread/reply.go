package coldread

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux"
)

// No state of the store may take a log directory of Kafka offline, or make Kafka send a wrong byte.
// Every error of a cold read therefore passes [Policy.Reply], whatever has caused it. The other files
// guess what a READ is for, and a wrong guess costs only time. This one acts only on what is known.
//
//	thread and call                            direct READ     other READ
//	hidden, a startup, never retries           Wait            Wait
//	kafka-scheduler-N                          Again (b)       Wait
//	sendfile(2)                                Fail (a)        Fail
//	pread(2), Kafka before 4.5                 Abort or Fail   Abort or Fail
//	pread(2), Kafka 4.5, may be a TLS send     Again           Wait
//	pread(2), Kafka 4.5, proved to be no send  Fail            Wait
//	pread(2), unknown version                  Wait            Wait
//	another thread before 4.5, another program Fail            Fail
//
//	(a) Again while the data can still come.
//	(b) Fail once it has proved that it checks no send.

// Reply is what a thread may be told about a read that has no data.
type Reply uint8

const (
	Fail  Reply = iota // EIO
	Abort              // EIO, after [Aborts.Begin]
	// Again is EAGAIN, for which Java's FileChannel returns 0. If [Policy.Probes] is true for the file, the
	// caller must first invalidate the kernel's cached attributes of the file.
	Again
	Wait // no reply; the caller reads again after a backoff
)

const (
	// checkBackoff delays EAGAIN for a scheduler thread.
	checkBackoff = 10 * time.Millisecond
	// maxChecks is how often in a row one scheduler thread may check the same bytes, each within proofTTL.
	// Each check needs a failed send of its own, and barriers stop the retries of those.
	maxChecks = 100
)

// Reply decides what follows the error of a read with the origin in ctx. It may wait for a few milliseconds.
func (p *Policy) Reply(ctx context.Context, err error) Reply {
	o := originOf(ctx)
	if late, ok := errors.AsType[*lateError](err); ok {
		p.passes.pace(o, late.call, late.arrived)
		return Again
	}
	if !p.isKafka() {
		return Fail
	}
	if o.Thread == 0 {
		return p.replyToHidden(o)
	}

	rules := p.opt.Rules()
	name := linux.ThreadName(o.Thread)
	isUnreadable := name == "" && threadExists(o.Thread)
	switch {
	case isUnreadable, layout.GivesUp(name), o.Writable && p.Starting(o.Thread):
		return Wait
	case rules.ChecksSends(name):
		return p.replyToScheduler(ctx, o)
	case rules.ServesClients(name):
		return p.replyToServing(o, err)
	case o.Writable && p.mayHalt(o.Thread): // a later Kafka may give its network threads another name
		return p.replyToServing(o, err)
	}
	return Fail
}

// replyToScheduler is the part of Reply for a thread kafka-scheduler-N. Its check of a failed send ends
// after EAGAIN. Its retention repeats the read of a header for ever, and holds the log's lock meanwhile
// (UnifiedLog.maybeIncrementFirstUnstableOffset). It survives an error.
func (p *Policy) replyToScheduler(ctx context.Context, o Origin) Reply {
	if !o.Direct {
		return Wait
	}
	if (span{size: o.Size}).isHeader() && p.probes.countRepeats(o) > maxChecks {
		return Fail
	}
	clock.Sleep(ctx, checkBackoff)
	return Again
}

// replyToHidden is the part of Reply for a thread in another PID namespace.
func (p *Policy) replyToHidden(o Origin) Reply {
	if !o.Writable || o.Queued {
		return Fail
	}
	p.kafkas.sawHidden.Store(true)
	return Wait
}

// replyToServing is the part of Reply for a network thread or a request handler.
func (p *Policy) replyToServing(o Origin, err error) Reply {
	v := p.servingVersion(o.Thread)
	c, role := p.threads.inspect(o)
	switch {
	case v == unknownVersion || c.kind == hiddenCall:
		return Wait
	case c.kind == sendfileCall:
		return Fail
	case v == before45 && c.kind == lookupCall && role == requestHandler && !errors.Is(err, errSend):
		return Fail
	case v == before45:
		return Abort
	case !o.Direct:
		return Wait
	case role == networkThread:
		p.passes.pace(o, c, nil)
		return Again
	case p.probes.isNoSend(o):
		return Fail
	}
	return Again
}

// ChangeMustWait reports whether a truncation or a write by a thread must wait for a lost object instead of
// failing. Kafka would take its log directory offline.
func (p *Policy) ChangeMustWait(tid uint32) bool {
	if tid == 0 {
		return p.isKafka() && p.kafkas.sawHidden.Load()
	}
	name := linux.ThreadName(tid)
	return p.isKafka() && (layout.GivesUp(name) || p.opt.Rules().ServesClients(name) || p.mayHalt(tid))
}

// probes prove that a pread(2) of Kafka 4.5 is no send. Neither the thread's name nor the size of the read
// shows that, because the last read of a TLS send can have any size.
//
// The first reply is EAGAIN. A send then returns to its selector, and begins again with an fstat(2)
// (FileRecords.writeTo). Every other read is repeated without one (Utils.readFully). The kernel caches no
// attributes of the file meanwhile, so tierfs sees which of the two follows.
type probes struct {
	active atomic.Bool // files is not empty

	mu     sync.Mutex           // guards the following fields; a leaf lock
	files  map[uint32]uint64    // the file for which each thread has got EAGAIN
	proved map[uint32]time.Time // when a thread last repeated its read
	checks map[uint32]attempt   // the last failed read of each scheduler thread
}

// proofTTL is how long a thread that has repeated a read counts as no network thread. Its id can be reused later.
const proofTTL = time.Second

// isNoSend reports whether a failed read is proved to be no send. Otherwise it begins a probe.
func (p *probes) isNoSend(o Origin) bool {
	repeats := p.end(o.Thread, o.File)
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	maps.DeleteFunc(p.proved, func(_ uint32, at time.Time) bool { return now.Sub(at) >= proofTTL })
	if repeats {
		p.proved[o.Thread] = now
	}
	if _, isProved := p.proved[o.Thread]; isProved {
		return true
	}

	p.files[o.Thread] = o.File
	p.active.Store(true)
	return false
}

// countRepeats returns how often in a row a scheduler thread has failed to read the same bytes.
func (p *probes) countRepeats(o Origin) int {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	maps.DeleteFunc(p.checks, func(_ uint32, a attempt) bool { return now.Sub(a.at) >= proofTTL })
	a := p.checks[o.Thread].next(o, now)
	p.checks[o.Thread] = a
	return a.count
}

// end reports whether a thread had a probe for the file, and ends it.
func (p *probes) end(tid uint32, file uint64) bool {
	if !p.active.Load() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	if probed, ok := p.files[tid]; !ok || probed != file {
		return false
	}
	delete(p.files, tid)
	p.active.Store(len(p.files) > 0)
	return true
}

// Probes reports whether the kernel must not cache the attributes of a file, so that each fstat(2) is
// reported to [Policy.Stated]. It usually costs one atomic load.
func (p *Policy) Probes(file uint64) bool {
	if !p.probes.active.Load() {
		return false
	}
	p.probes.mu.Lock()
	defer p.probes.mu.Unlock()

	for _, probed := range p.probes.files {
		if probed == file {
			return true
		}
	}
	return false
}

// Stated reports that a thread has requested the attributes of a file by name or with fstat(2).
func (p *Policy) Stated(tid uint32, file uint64) {
	if p.probes.end(tid, file) {
		p.threads.advance(tid, networkThread)
	}
}

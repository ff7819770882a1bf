package coldread

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Kafka serves a fetch in two steps, on threads that its producers and followers also need.
//
// In the lookup, one of a pool of request handlers reads a batch header or two. A limited number of
// handlers may wait for a long time, as long as no other thread waits for the same pages
// (threads.go).
//
// In the send, a network thread reads the records. All connections of that thread wait with it, so
// its reads share a small budget. When the budget is used up, the read fails, and Kafka closes the
// consumer's connection. The pages of the send are then dropped from the page cache, so that the
// lookup of the consumer's retry reaches tierfs. That lookup waits until the bytes of the send have
// arrived.

// ErrReadAhead is the error of a read-ahead READ for a send that timed out. The broker does not see
// the error, because the kernel requests each page again when it is needed.
var ErrReadAhead = errors.New("read-ahead was canceled")

// errSend is the error of a READ that makes a send fail.
var errSend = errors.New("a send to a consumer was aborted")

const (
	// sendCredit is the waiting time that a network thread earns back for each MiB that it reads. A
	// consumer that is faster than a healthy store makes the thread wait most of the time, but in
	// short intervals, between which other connections are served.
	sendCredit = 25 * time.Millisecond
	// largestSend is the size in bytes of the largest send for which a lookup waits. Kafka's
	// fetch.max.bytes is 55 MiB.
	largestSend = 64 << 20
	// usualSend is the size in bytes of a send with a consumer's default settings, including the
	// adjacent batches that share its first and last page.
	usualSend = 1<<20 + 64<<10
	// slowSendsFor is how long lookups keep waiting for the data of their sends after a send has
	// failed or such a wait was long. On a healthy store, a fetch of many partitions is faster
	// without this wait.
	slowSendsFor = 20 * time.Second
	// crowdedTimeout is a handler's budget during the time crowdedFor after a lookup has failed for
	// lack of handlers. It is small because a producer's request queues behind one fetch of each
	// cold consumer.
	crowdedTimeout = 20 * time.Millisecond
	crowdedFor     = time.Second
)

// These errors are the causes that end a lookup early.
var (
	errSenderWaits  = fmt.Errorf("%w while a network thread needs the same pages", ErrUnavailable)
	errHandlersWait = fmt.Errorf("%w while too many request handlers need the same pages", ErrUnavailable)
)

// period is a state that lasts for some time after it was last set. The zero value is not active.
type period struct{ until atomic.Int64 }

func (p *period) extend(d time.Duration) { p.until.Store(time.Now().Add(d).UnixNano()) }

func (p *period) active() bool { return time.Now().UnixNano() < p.until.Load() }

// sendTimeout returns the budget of a network thread.
func (p *Policy) sendTimeout() time.Duration { return min(p.shortTimeout()/2, p.timeout()) }

// handlerTimeout returns the budget of a request handler without a slot. The budget is shorter
// while failed consumers retry immediately and keep all handlers busy.
func (p *Policy) handlerTimeout() time.Duration {
	if p.crowded.active() {
		return min(p.shortTimeout(), crowdedTimeout)
	}
	return p.shortTimeout()
}

// forClient reports whether the READ comes from a thread with which Kafka serves its clients, and
// whether it belongs to a lookup. A thread that tierfs cannot inspect is treated like any other
// reader.
func (r *coldRead) forClient() (serves, isLookup bool) {
	p := r.p
	if serves = p.ServesClients(r.tid); serves {
		isLookup = r.inspect(time.Now())
	}
	if rules := p.opt.Rules(); r.call.kind == hiddenCall || r.tid == 0 && rules != nil && rules.ReadsOneByOne() {
		p.warnHidden.Do(func() {
			p.opt.Log.Warn("tierfs cannot inspect the threads that read evicted data, so a slow store can stall Kafka's producers; " +
				"run tierfs in the broker's PID namespace, with the capability SYS_PTRACE")
		})
		return false, false
	}
	return serves, isLookup
}

// serveClient waits on behalf of a thread with which Kafka serves its clients.
func (r *coldRead) serveClient(ctx context.Context, isLookup bool) error {
	p := r.p
	if !isLookup && r.cached {
		return nil
	}
	defer p.threads.trackWait(r.tid)()
	err := r.Segment.recentError(r.Off, len(r.Buf))
	switch {
	case IsFinal(err) && !r.cached:
	case !isLookup:
		return r.send(ctx, err != nil)
	case err == nil || IsFinal(err):
		err = r.lookup(ctx)
	}
	if err != nil {
		r.recoverFile(0, 0)
	}
	return err
}

// inspect reads the thread's system call, and reports whether the READ belongs to a lookup.
func (r *coldRead) inspect(now time.Time) (isLookup bool) {
	r.call, isLookup = r.p.threads.lookupOf(r.tid, r.Off, len(r.Buf), now)
	return isLookup
}

// recoverFile calls Options.Recover for the descriptor that the thread is reading, if it refers to
// the segment. After a read-ahead, the thread may be reading another file.
func (r *coldRead) recoverFile(off, length int64) {
	p := r.p
	if r.call.kind <= otherCall {
		r.inspect(time.Now())
	}
	if p.opt.Recover == nil || r.call.kind <= otherCall || p.threads.inodeOf(r.tid, r.call.fd) != r.Inode() {
		return
	}
	if pid, err := processID(r.tid); err == nil {
		p.opt.Recover(int(pid), int(r.call.fd), off, length)
	}
}

// send waits for the rest of a network thread's budget, or not at all if a lookup of the same bytes
// has just failed.
func (r *coldRead) send(ctx context.Context, late bool) error {
	p, began := r.p, time.Now()
	limit := p.sendBudgets.left(r.tid, p.sendTimeout(), began)
	// If another READ of these bytes has just failed, they are already a whole budget late.
	repeated := r.Segment.failedSend.Load().covers(r.Off, len(r.Buf), began)
	if repeated || late {
		limit = 0
	}
	err := r.try(ctx, max(limit, minWait))
	if now := time.Now(); limit > 0 {
		p.sendBudgets.spend(r.tid, now.Sub(began), p.sendTimeout(), now)
	}
	if IsFinal(err) {
		r.Segment.recordFailure(r.Off, len(r.Buf), err)
	}
	if !canKeepWaiting(ctx, err) {
		return err
	}
	r.Segment.failedSend.Store(&failure{r.Off, int64(len(r.Buf)), time.Now(), err})
	if !repeated && len(r.Buf) > os.Getpagesize() {
		return fmt.Errorf("%w: %w", ErrReadAhead, err)
	}
	p.slowSends.extend(slowSendsFor)
	from := max(0, r.Off-largestSend)
	r.recoverFile(from, r.Off+2*usualSend-from)
	return fmt.Errorf("%w: %w", errSend, err)
}

// lookup waits like any other read, but only while it blocks no network thread and not too many
// request handlers.
func (r *coldRead) lookup(ctx context.Context) error {
	p, began := r.p, time.Now()
	if !r.cached {
		p.prefetchRound(r.tid, r.Request, true)
	}
	if p.slowSends.active() {
		r.ahead = r.Segment.endOfSend(r.Off, began) - r.Off
	}
	mustYield := r.yieldCheck(began)
	wait, stop := watch(ctx, samplePeriod, func(now time.Time) error {
		// the thread was still running when its READ arrived
		if r.call.kind == unknownCall && !r.inspect(now) {
			return errSenderWaits
		}
		return mustYield(now)
	})
	defer stop()
	err := r.wait(ctx, wait)
	if r.ahead > 0 && time.Since(began) >= p.sendTimeout() {
		p.slowSends.extend(slowSendsFor)
	}
	if errors.Is(err, errSenderWaits) && r.cached {
		return nil
	}
	return err
}

// yieldCheck returns a check that fails when the pages of a READ block a network thread or too many
// request handlers. began is when the READ began to wait.
func (r *coldRead) yieldCheck(began time.Time) func(now time.Time) error {
	p, inode := r.p, sync.OnceValue(r.Inode)
	return func(now time.Time) error {
		switch q := p.threads.queuedBehind(inode, r.Off, len(r.Buf), now); {
		case q.senders > 0 && now.Sub(began) >= p.sendTimeout():
			return errSenderWaits
		case q.handlers > 0 && q.allHandlers > p.maxBlocked() && now.Sub(began) >= p.handlerTimeout():
			p.crowded.extend(crowdedFor)
			return errHandlersWait
		}
		return nil
	}
}

// servingThreads returns the threads with which the volume's brokers serve their clients.
func (p *Policy) servingThreads() (threads []uint32) {
	for _, broker := range p.startups.processes() {
		threads = append(threads, threadsOf(broker.pid, p.opt.Rules().ServesClients)...)
	}
	return threads
}

// endOfSend estimates the end of the send that follows a lookup at off. If a send has failed
// recently, the estimate is twice the amount that it transferred, so that a large fetch needs few
// retries.
func (s *Segment) endOfSend(off int64, now time.Time) int64 {
	f := s.failedSend.Load()
	if f == nil || now.Sub(f.at) > slowSendsFor || f.off < off || f.off-off > largestSend {
		return off + usualSend
	}
	return min(f.off+max(f.off-off, usualSend), off+largestSend)
}

// awaitSend waits for the bytes that are sent after a lookup. If they are damaged, the lookup gets
// the error, because only its thread has the time to search for another copy.
func (r *coldRead) awaitSend(ctx context.Context) error {
	if r.ahead == 0 || r.p.opt.Prefetch == nil {
		return nil
	}
	return r.p.opt.Prefetch(ctx, r.Object, r.Off, min(r.ahead, r.Object.Size-r.Off))
}

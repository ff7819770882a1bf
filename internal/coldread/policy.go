package coldread

import (
	"context"
	"errors"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Reads return these errors. Test for them with errors.Is.
var (
	// ErrDenied means that the reader is listed in Options.Deny.
	ErrDenied = errors.New("fetch.deny forbids this process to read evicted data")
	// ErrUnavailable means that the store did not deliver the data before the read had to end.
	ErrUnavailable = errors.New("remote data is unavailable")
	// ErrBusy accompanies ErrUnavailable if the store is not at fault: the read has found no slot, or
	// has blocked the broker's threads.
	ErrBusy = errors.New("the read gave way to the broker's other requests")
	// ErrBandwidth accompanies ErrUnavailable if a program's read has timed out behind the bandwidth
	// limit.
	ErrBandwidth = errors.New("fetch.bandwidth delayed the read")
)

const (
	defaultShortTimeout = 300 * time.Millisecond
	defaultTimeout      = 30 * time.Second
	// unlimitedAttemptTimeout is the timeout of each attempt of a read that may wait indefinitely.
	unlimitedAttemptTimeout = time.Minute
)

// Cache serves the data of objects, and downloads it if necessary. *chunkcache.Cache implements it.
type Cache interface {
	// TryReadAt fills b if the whole range is cached.
	TryReadAt(o chunkcache.Object, b []byte, off int64) bool
	// ReadAt waits for the data until ctx is done. The download continues after that.
	ReadAt(ctx context.Context, o chunkcache.Object, b []byte, off int64) error
	// Lookup is like ReadAt, but goes ahead of all other downloads. send is the number of bytes from off
	// that a send after this read would wait for.
	Lookup(ctx context.Context, o chunkcache.Object, b []byte, off int64) (send int64, err error)
	// Prefetch waits until a range has arrived.
	Prefetch(ctx context.Context, o chunkcache.Object, off, n int64) error
	// LastMissing returns the offset of the last byte that is not cached, or -1.
	LastMissing(o chunkcache.Object) int64
	// Throttled reports whether the bandwidth limit is delaying a download.
	Throttled() bool
	// StoreResponds returns false if the store has delivered nothing for about the given time, unless only
	// one other object than that of key is affected. An empty key stands for all objects.
	StoreResponds(key string, timeout time.Duration) bool
}

// Options configure a policy.
type Options struct {
	Cache Cache
	// Rules returns the rules of the volume's broker, or nil while the kind of broker is unknown.
	Rules func() *layout.Broker
	// Root is a descriptor of the volume's root directory, which contains the broker's serving
	// file, if it has one. The caller keeps ownership of the descriptor.
	Root int

	// Timeout is how long a read may wait. A negative value means no limit. Zero selects the layout's
	// default, which applies to other programs only while the store does not deliver.
	Timeout time.Duration
	// ShortTimeout is how long any read may wait, regardless of the number of waiting reads. Zero
	// means 300 ms.
	ShortTimeout time.Duration
	// MaxBlocked is the number of slots, that is, how many of the broker's reads at a time may wait
	// longer than ShortTimeout. Zero selects half of Kafka's request handlers, or else the layout's default.
	MaxBlocked int
	// Deny lists the names of processes that may not read remote data. Only the first 15 bytes of a
	// name are compared.
	Deny []string

	// PrefetchTargets downloads the targets that find returns in the background, as
	// [chunkcache.Cache.PrefetchHeaders] does. It must not block, and may be nil.
	PrefetchTargets func(find func() []chunkcache.PrefetchTarget)
	// Lender is the same cache as Cache, or nil.
	Lender Lender

	// Startups preserves for the next daemon which brokers are starting. It may be nil.
	Startups StartupTable
}

// Policy applies the read timeouts of one volume. Its methods are safe for concurrent use.
type Policy struct {
	// Backlog is exported for READs that wait before they reach the policy.
	Backlog *Backlog

	opt      Options
	blocked  atomic.Int64 // the slots that are taken
	workers  workers
	queues   queues
	rounds   fetchRounds
	startups startups
	pageSize int
	created  uint64 // when the policy was created, in clock ticks since boot

	// These fields are for Kafka's lookups and sends. See clients.go.
	kafkas     kafkas
	threads    threads
	probes     probes
	passes     passes
	budgets    budgets
	walks      walks
	timedOut   atomic.Int64 // when a lookup last timed out, in Unix nanoseconds; see waitUnlessTimedOut
	sendsBlock atomic.Bool  // a send has waited on its network thread; see send.go
	sendWaits  atomic.Int64 // the request handlers that wait for the records of such a send

	ctx        context.Context // of the downloads for late sends
	cancel     context.CancelFunc
	background sync.WaitGroup
}

// New returns a policy that resumes the startups saved in opt.Startups. The caller must close it.
func New(opt Options) *Policy {
	p := &Policy{opt: opt, queues: queues{reads: map[uint32]int{}}, pageSize: os.Getpagesize()}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.Backlog = NewBacklog(func() bool { return p.opt.Cache.StoreResponds("", unavailableAfter) })

	p.kafkas = kafkas{inspect: inspectJars, byProcess: map[process]*kafka{}}
	p.threads = threads{callOf: callOf, listAll: p.servingThreads, roles: map[uint32]role{}}
	p.probes = probes{files: map[uint32]uint64{}, proved: map[uint32]time.Time{}, checks: map[uint32]attempt{}}
	p.passes.byThread = map[uint32]*pass{}
	p.walks.last = map[linux.Handle]time.Time{}

	p.created, _ = startTime(uint32(os.Getpid())) // this process is only slightly older than the policy
	p.startups.inherit(opt.Startups)
	return p
}

// Close ends the waits for late sends. No read may be in flight.
func (p *Policy) Close() {
	p.cancel()
	p.background.Wait()
}

// Request is a read of len(Buf) bytes at Off of a remote segment.
type Request struct {
	Segment *Segment
	Object  chunkcache.Object
	Buf     []byte
	Off     int64
	// Backfill reports whether the reader is so far behind that no other reader will need the data
	// soon. It must not block.
	Backfill func() bool
	// ReadLocal fills b if the whole range is still on the local disk. It is nil if no range is.
	ReadLocal func(b []byte, off int64) bool
	// Partition is the directory of the segment.
	Partition linux.Handle
	// Predict returns the positions in other partitions of the topic that a reader at off is likely
	// to read, the most likely first. It may read small local files. It is nil if no prediction is
	// possible.
	Predict func(off int64) []chunkcache.PrefetchTarget
	// IsOldest reports whether off is the start of the partition's oldest segment. The targets of
	// Predict are then exact. It must be set if Predict is.
	IsOldest func(off int64) bool
}

// Read fills the request's buffer within the timeout of the thread that [WithOrigin] names, or
// fails as a whole. The error is [ErrUnavailable] if the store did not deliver the data in time.
// The download continues after the read has timed out. A thread may see an error only as
// [Policy.Reply] says.
//
// The package comment has the limits.
func (p *Policy) Read(ctx context.Context, r Request) error {
	o := originOf(ctx)
	tid := o.Thread
	if isNamed(tid, p.opt.Deny) {
		return ErrDenied
	}
	if p.mayBeHeader(r) {
		p.rounds.noteRead(tid, r, time.Now())
	}

	// A read of local bytes may be part of an append, so it never waits for another range.
	local := r.ReadLocal != nil && r.ReadLocal(r.Buf, r.Off)
	isFetch := !local && o.Direct && !o.Queued
	isHeader := isFetch && r.span().isHeader()
	if isHeader {
		if err := p.passBarriers(ctx, o, r); err != nil {
			return err
		}
	}

	var at position
	if isFetch {
		at = r.Segment.notePosition(tid, r.span())
	}
	if at.isWalk && !layout.GivesUp(linux.ThreadName(tid)) {
		p.walks.add(r.Partition)
	}

	cached := local || p.borrow(ctx, r) || p.opt.Cache.TryReadAt(r.Object, r.Buf, r.Off)
	if !cached || (isHeader && p.sendMayBeLate(r)) {
		read := &coldRead{Request: r, p: p, origin: o, position: at, cached: cached}
		read.get = read.getBytes
		if err := read.run(ctx); err != nil {
			return err
		}
	}

	if isFetch && r.span().end() == r.Object.Size {
		r.Segment.forgetRuns()
	}
	p.probes.end(tid, o.File)
	p.startups.read(tid, len(r.Buf), time.Now())
	if p.sendsBlock.Load() {
		p.budgets.earn(tid, sendCredit*time.Duration(len(r.Buf))/(1<<20))
	}
	return nil
}

// Wait calls do, which makes another store request that read r depends on, under the timeout of r.
// After an error that is not final, do may be called again with a new deadline. A send that gets EAGAIN
// has no time for a request, which is left to the lookup of the client's retry.
func (p *Policy) Wait(ctx context.Context, r Request, do func(context.Context) error) error {
	r.Segment = new(Segment) // omits the remembered failure, which do is meant to repair

	read := &coldRead{Request: r, p: p, origin: originOf(ctx), get: do}
	read.fetchFailed.Store(true) // the cache does not see whether the store responds to do
	read.classify()
	switch read.plan.reader {
	case lateReader:
		return ErrLate
	case sendReader:
		return read.send(ctx)
	case lookupReader:
		return read.lookup(ctx)
	}
	return read.serveOther(ctx)
}

// IsFinal reports whether an error in reading an object is permanent, so that waiting cannot help.
// All other errors may be transient: an outage, invalid credentials, a bucket or endpoint that does
// not match the settings, an unrecognized response, or damaged bytes that were fetched only once.
func IsFinal(err error) bool {
	return objstore.IsUnreadable(err) || errors.Is(err, objstore.ErrUnsupported) ||
		errors.Is(err, objstore.ErrBadObject) || errors.Is(err, chunkcache.ErrRange) ||
		errors.Is(err, chunkcache.ErrClosed)
}

// timeout returns how long a read may wait if no shorter limit applies.
func (p *Policy) timeout() time.Duration {
	switch t := p.opt.Timeout; {
	case t > 0:
		return t
	case t < 0:
		return unlimitedAttemptTimeout
	}
	if rules := p.opt.Rules(); rules != nil {
		return rules.FetchTimeout()
	}
	return defaultTimeout
}

func (p *Policy) shortTimeout() time.Duration {
	if t := p.opt.ShortTimeout; t > 0 {
		return t
	}
	return defaultShortTimeout
}

// maxBlocked returns the number of slots, or 0 if there is no limit.
func (p *Policy) maxBlocked() int {
	rules := p.opt.Rules()
	if p.opt.MaxBlocked != 0 || rules == nil {
		return p.opt.MaxBlocked
	}
	if handlers, _ := p.threads.handlers(); handlers > 0 {
		return max(1, handlers/2)
	}
	return rules.MaxBlocked(runtime.NumCPU())
}

// ServesClients reports whether a broker of this volume uses the thread to serve its clients. A tid
// of 0 means that the thread is unknown.
func (p *Policy) ServesClients(tid uint32) bool {
	rules := p.opt.Rules()
	return tid != 0 && rules != nil && rules.ServesClients(linux.ThreadName(tid)) && p.current().isBroker(tid, time.Now())
}

package coldread

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
)

// Errors of a read; test with errors.Is.
var (
	// ErrDenied: the reader is one of Options.Deny.
	ErrDenied = errors.New("fetch.deny forbids this process to read evicted data")
	// ErrUnavailable: the store did not give the bytes before the read's deadline.
	ErrUnavailable = errors.New("remote data is unavailable")
)

const (
	defaultShortTimeout = 300 * time.Millisecond
	defaultTimeout      = 30 * time.Second
	// retryForEver is how long each try of a read takes that may wait for ever.
	retryForEver = time.Minute
)

// Cache has the bytes, or fetches them; a *chunkcache.Cache is one.
type Cache interface {
	// TryReadAt fills b if all its bytes are there.
	TryReadAt(o chunkcache.Object, b []byte, off int64) bool
	// ReadAt waits for them until ctx ends. The fetch goes on after that.
	ReadAt(ctx context.Context, o chunkcache.Object, b []byte, off int64) error
}

// Options configure a policy.
type Options struct {
	Cache Cache
	// Rules returns those of the volume's broker; nil while it is not known which one that is.
	Rules func() *layout.Broker
	// Root is a descriptor of the volume's root, where a broker may say that it serves. It stays the caller's.
	Root int

	// Timeout is how long a read may wait. 0: as long as the layout says; negative: for ever.
	Timeout time.Duration
	// ShortTimeout is how long every read may wait, however many there are; 0: 300 ms.
	ShortTimeout time.Duration
	// MaxBlocked is how many reads may wait longer than that at once; 0: as many as the layout says.
	MaxBlocked int
	// Deny names processes that get no remote bytes. Only the first 15 bytes of a name count.
	Deny []string

	// Foresee fetches in the background what somebody may want soon, at the places that find returns; nil: nobody does. It must not wait.
	// A *chunkcache.Cache has such a method.
	Foresee func(find func() []chunkcache.Place)
	// Prefetch waits until a range has arrived, as [chunkcache.Cache.Prefetch] does. nil: a request
	// handler waits only for its own bytes.
	Prefetch func(ctx context.Context, o chunkcache.Object, off, n int64) error
	// Recover is called after a read of a broker's descriptor has failed. It restores the descriptor's
	// read-ahead, which the kernel divides by four at each error, and drops length bytes at off from
	// the page cache. It must not wait, and may be nil.
	Recover func(pid, fd int, off, length int64)

	// Starts keeps for a successor which brokers start; nil: it will not know.
	Starts StartKeeper
	// Log may be nil.
	Log *slog.Logger
}

// Policy is that of one volume. All methods may be called in parallel.
type Policy struct {
	opt     Options
	blocked atomic.Int64 // reads that wait longer than the short time now
	budgets budgets
	workers workers
	queues  queues
	sweeps  sweeps
	starts  starts
	store   storeSigns
	made    uint64 // when the policy was made, in ticks since the machine's start

	// For Kafka's lookups and sends: see clients.go.
	threads     threads
	sendBudgets budgets
	slowSends   period
	crowded     period
	warnHidden  sync.Once
}

// New returns a policy that knows the starts which opt.Starts has kept.
func New(opt Options) *Policy {
	opt.Log = cmp.Or(opt.Log, slog.New(slog.DiscardHandler))
	p := &Policy{opt: opt, queues: queues{reads: map[uint32]int{}}}
	p.threads = threads{
		callOf: callOf, inodeOf: inodeOf, listAll: p.servingThreads,
		senders: map[uint32]time.Time{}, reads: map[uint32]int{},
	}
	p.made, _ = birth(uint32(os.Getpid())) // of this process, which is hardly older
	p.starts.inherit(opt.Starts)
	return p
}

// Request is one read of a remote segment: len(Buf) bytes at Off.
type Request struct {
	Segment *Segment
	Object  chunkcache.Object
	Buf     []byte
	Off     int64
	// Backfill reports whether the reader is so far behind that nobody else will want the bytes soon. It must not wait.
	Backfill func() bool
	// Kept fills b if all its bytes are still on the disk; nil: none are.
	Kept func(b []byte, off int64) bool
	// Alike returns where a reader that reads at off here is likely to read in other partitions of the topic, the likeliest first. It may
	// read small local files. nil: nobody knows.
	Alike func(off int64) []chunkcache.Place
	// Inode returns the file's inode number, or 0. It is called only under Kafka.
	Inode func() uint64
}

// Read fills the request's buffer within the time that the thread named by [WithCaller] may wait, or fails whole: with
// [ErrUnavailable] when the store did not give the bytes in time. The fetch goes on after the read has given up.
//
// Every read may wait for the short time, or what its thread's budget has left of it. One that is not served by then goes on only if
// there is a place among the reads that block, or if it must not fail.
func (p *Policy) Read(ctx context.Context, r Request) error {
	tid := Caller(ctx)
	if isNamed(tid, p.opt.Deny) {
		return ErrDenied
	}
	p.sweeps.noteRead(tid, r, time.Now())
	cached := r.Kept != nil && r.Kept(r.Buf, r.Off) || p.opt.Cache.TryReadAt(r.Object, r.Buf, r.Off)
	if !cached || p.slowSends.active() && len(r.Buf) <= headerRead {
		read := &coldRead{Request: r, p: p, tid: tid, timeout: p.timeout(), cached: cached}
		read.get = read.getBytes
		if err := read.run(ctx); err != nil {
			return err
		}
	}
	p.starts.read(tid, len(r.Buf), time.Now())
	p.sendBudgets.earn(tid, sendCredit*time.Duration(len(r.Buf))/(1<<20))
	return nil
}

// Wait runs another request to the store that read r depends on, for as long as r may wait. After an
// error that is not final, do may be called again with a new deadline.
func (p *Policy) Wait(ctx context.Context, r Request, do func(context.Context) error) error {
	openedBy := r.Segment.openedBy.Load()
	r.Segment = new(Segment) // without the remembered failure, which do is to repair
	r.Segment.openedBy.Store(openedBy)
	read := &coldRead{Request: r, p: p, tid: Caller(ctx), timeout: p.timeout(), get: do}
	return read.run(ctx)
}

// IsFinal reports whether waiting cannot change a failure to get bytes of an object. Everything else may pass: an outage,
// credentials, a bucket or an endpoint that is not what the settings say, an answer that nobody knows.
func IsFinal(err error) bool {
	for _, e := range []error{
		objstore.ErrNotFound, objstore.ErrArchived, objstore.ErrRange, objstore.ErrUnsupported,
		chunkcache.ErrBadObject, chunkcache.ErrRange, chunkcache.ErrClosed,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// timeout is how long a read may wait that nothing hurries.
func (p *Policy) timeout() time.Duration {
	switch t := p.opt.Timeout; {
	case t > 0:
		return t
	case t < 0:
		return retryForEver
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

// isPatient reports whether reads without a place go on waiting while the store answers.
func (p *Policy) isPatient() bool {
	rules := p.opt.Rules()
	return rules != nil && rules.EmptyAfterError()
}

// maxBlocked is how many reads may block; 0: any number.
func (p *Policy) maxBlocked() int {
	most := p.opt.MaxBlocked
	if rules := p.opt.Rules(); most == 0 && rules != nil {
		most = rules.MaxBlocked(runtime.NumCPU())
	}
	return most
}

// mostWorkers is how many workers of an io_uring may wait for long; 0: any number, or the broker has none.
func (p *Policy) mostWorkers() int {
	if rules := p.opt.Rules(); rules == nil || !rules.UsesRing() {
		return 0
	}
	return p.maxBlocked()
}

// mustNotFail reports whether an error would make the reading thread give up more than the read. placed: the read has a place among
// those that block, of which a consumer's must not take more.
func (p *Policy) mustNotFail(s *Segment, tid uint32, placed bool) bool {
	return tid != 0 && (givesUp(tid) || p.mayBeStart(s, tid, placed))
}

// givesUp reports whether a thread is one of a broker that does not try again.
func givesUp(tid uint32) bool { return tid != 0 && layout.GivesUp(nameOf(tid)) }

// ServesClients reports whether a thread is one with which a broker of this volume answers its clients. tid 0 means unknown.
func (p *Policy) ServesClients(tid uint32) bool {
	rules := p.opt.Rules()
	return tid != 0 && rules != nil && rules.ServesClients(nameOf(tid)) && p.current().knows(tid, time.Now())
}

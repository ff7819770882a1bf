package disaster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// scheduler decides the order of the store requests that the mounts' background loops send in the
// same instant. It admits one request at a time, and the next one only when all goroutines are
// blocked again. The order depends on the seed, but not on Go's scheduler.
type scheduler struct {
	seed    uint64
	wakeup  chan struct{}
	stopped chan struct{}

	mu      sync.Mutex // guards waiting
	waiting []*request
}

type request struct {
	rank     uint64
	name     string // orders the requests of equal rank
	admitted chan struct{}
}

// The ranks of what waits for the scheduler. A store request adds a hash to its rank.
const (
	roundRank = iota
	yieldRank
	requestRank
)

func startScheduler(seed uint64) *scheduler {
	s := &scheduler{seed: seed, wakeup: make(chan struct{}, 1), stopped: make(chan struct{})}
	go s.run()
	return s
}

func (s *scheduler) run() {
	defer close(s.stopped)
	for range s.wakeup {
		for synctest.Wait(); s.admitNext(); {
			synctest.Wait()
		}
	}
}

func (s *scheduler) stop() {
	close(s.wakeup)
	<-s.stopped
}

// admitNext admits the request with the lowest rank, and reports whether there was one.
func (s *scheduler) admitNext() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) == 0 {
		return false
	}
	slices.SortStableFunc(s.waiting, func(a, b *request) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.name, b.name)) })
	close(s.waiting[0].admitted)
	s.waiting = s.waiting[1:]
	return true
}

func (s *scheduler) await(rank uint64, name string) {
	r := &request{rank, name, make(chan struct{})}
	s.mu.Lock()
	s.waiting = append(s.waiting, r)
	s.mu.Unlock()
	select {
	case s.wakeup <- struct{}{}:
	default:
	}
	<-r.admitted
}

// yield lets the background loops react to a change of the files, up to their next store request.
func (s *scheduler) yield() { s.await(yieldRank, "") }

// drain lets the background loops do all that they can do in this instant.
func (s *scheduler) drain() { s.await(math.MaxUint64, "") }

// loopKey is the context key of the name of a background loop.
type loopKey struct{}

// scheduled returns a context whose store requests wait for the scheduler.
func (b *broker) scheduled(ctx context.Context, loop string) context.Context {
	return context.WithValue(ctx, loopKey{}, fmt.Sprint(slices.Index(b.w.brokers, b), loop))
}

// admit blocks until a request may proceed. The commands never wait, because the loops stand still
// while they run.
func (s *scheduler) admit(ctx context.Context, operation, key string) {
	loop, scheduled := ctx.Value(loopKey{}).(string)
	// The requests that check the ownership are not scheduled.
	if !scheduled || strings.HasSuffix(key, bucket.OwnerFile) || strings.Contains(key, "/alive-") {
		return
	}
	hashed := bubble.WithoutIDs(key)
	name := hashed + " " + key // only the ids tell the versions of a compacted segment apart
	if operation == "delete" { // the deletions of a loop stay together
		hashed = ""
	}
	s.await(requestRank+bubble.Hash(s.seed, time.Now().UnixNano(), loop, operation, hashed)>>1, name)
}

// scheduledKeys delays a round of the manifests or of the backup until the other loops have reacted to
// their timers of the same instant. Each such round begins by asking for the active key.
type scheduledKeys struct {
	codec.Keys
	scheduler *scheduler
}

func (k scheduledKeys) Active(ctx context.Context) (*codec.Key, error) {
	loop, scheduled := ctx.Value(loopKey{}).(string)
	// The garbage collector runs a round itself, with a timeout, if the manifests are overdue.
	_, hasTimeout := ctx.Deadline()
	isOverdueRound := hasTimeout && objstore.PriorityOf(ctx) == objstore.Housekeeping
	isRound := isOverdueRound || !strings.HasSuffix(loop, "background")
	if scheduled && isRound {
		k.scheduler.await(roundRank, loop)
	}
	return k.Keys.Active(ctx)
}

func (c client) Head(ctx context.Context, key string) (objstore.Info, error) {
	c.user.w.scheduler.admit(ctx, "head", key)
	return c.Store.Head(ctx, key)
}

func (c client) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	c.user.w.scheduler.admit(ctx, "get", key)
	return c.Store.GetRange(ctx, key, off, n)
}

func (c client) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	c.user.w.scheduler.admit(ctx, "list", prefix)
	return c.Store.List(ctx, prefix, after, opts)
}

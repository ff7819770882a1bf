package upload

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux/diskpace"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// evictTick is the interval between checks of the disk usage and of local retention.
	evictTick = 5 * time.Second
	// evictMinInterval is the minimum interval between two scans of changed partitions.
	evictMinInterval = time.Second
	// evictBackoffMax is the maximum backoff after a failed eviction.
	evictBackoffMax = time.Minute
)

// evictor evicts segments, one at a time. Only its own goroutine uses its fields, except that
// any goroutine may read relieving.
type evictor struct {
	b       *Background
	wakeup  wakeup
	retuned wakeup // the retention rules may have changed

	partitions        map[*volume.Partition]*evictionState
	partitionCounts   map[string]int // number of partitions of each topic
	underPressure     atomic.Bool    // the disk was above retention.PressurePercent and is not below DiskLow yet
	diskFails         bool           // the last statfs failed
	unreachableLogged time.Time      // when the unreachable store was last logged; zero while it is reachable
}

// evictionState is the evictor's state for a partition with segments to evict, now or later.
type evictionState struct {
	due       time.Time // when age makes the next segment due; zero if it never does
	bySize    bool      // retention has a size limit, so growth of the active segment can make others due
	failures  int
	notBefore time.Time // no eviction before this time, after a failure
}

func newEvictor(b *Background) *evictor {
	return &evictor{b: b, wakeup: newWakeup(), retuned: newWakeup(), partitions: map[*volume.Partition]*evictionState{}}
}

func (e *evictor) run(ctx context.Context) {
	ctx = diskpace.As(ctx, diskpace.Compare)
	watch := e.b.volume.Table.Watch()
	defer watch.Close()
	pace := pacer{every: evictMinInterval}
	tick := time.NewTicker(evictTick)
	defer tick.Stop()
	for {
		events, later := pace.events(watch.C())
		select {
		case <-ctx.Done():
			return
		case <-events:
			pace.handled(e.changed(ctx, watch.Take()))
		case <-e.retuned:
			pace.handled(e.changed(ctx, e.b.volume.Table.Partitions()))
		case <-e.wakeup:
			e.tick(ctx)
		case <-tick.C:
			e.tick(ctx)
		case <-timerAt(later):
		}
	}
}

// changed evicts the due segments of partitions that have changed, and returns the number of
// segments that it has scanned.
func (e *evictor) changed(ctx context.Context, ps []*volume.Partition) (scanned int) {
	e.partitionCounts = partitionCounts(e.b.volume)
	pass := e.pass()
	e.evictAllDue(ctx, ps, pass)
	return pass.scanned
}

// evictAllDue calls evictDue in the order of the partitions' paths, so that a run can be repeated.
func (e *evictor) evictAllDue(ctx context.Context, ps []*volume.Partition, pass *pass) {
	paths := make(map[*volume.Partition]string, len(ps)) // Path takes the table's lock
	for _, p := range ps {
		paths[p] = p.Path()
	}
	slices.SortFunc(ps, func(a, b *volume.Partition) int { return cmp.Compare(paths[a], paths[b]) })
	for _, p := range ps {
		e.evictDue(ctx, p, pass)
	}
}

// tick evicts the segments that are due because of their age, a size limit or a full disk.
func (e *evictor) tick(ctx context.Context) {
	now := time.Now()
	pass := e.pass()
	var due []*volume.Partition
	for p, state := range e.partitions {
		byAge := !state.due.IsZero() && !state.due.After(now)
		if state.bySize || byAge {
			due = append(due, p)
		}
	}
	e.evictAllDue(ctx, due, pass)
	e.evictMoving(ctx, pass)
	e.evictForSpace(ctx, pass)
	e.endOverflows()
}

// evictDue evicts the segments of a partition that local retention does not keep, and finishes
// interrupted evictions and rehydrations.
func (e *evictor) evictDue(ctx context.Context, p *volume.Partition, pass *pass) {
	rule, _ := e.b.rule(p)
	segs := p.NotRemote()
	pass.scanned += len(segs)
	if len(segs) == 0 { // the broker may have removed the partition
		e.b.losses.forget(p)
	}
	if p.ReasonLocal() != "" || !rule.Tiered || len(segs) == 0 {
		delete(e.partitions, p)
		return
	}
	state := e.partitions[p]
	if state == nil {
		state = &evictionState{}
		e.partitions[p] = state
	}
	now := time.Now()
	segs, until := withoutRehydrated(segs, now)
	n, next := rule.surplus(segs, e.partitionCounts[p.Name().Topic], now)
	state.due = earlier(next, until)
	state.bySize = rule.Size != Unlimited
	if state.notBefore.After(now) || !e.b.mayAct() {
		state.due = now // the next tick tries again
		return
	}
	for i, s := range segs {
		stopped := s.State == volume.Evicting || s.State == volume.Rehydrating
		retained := i >= n && !stopped
		if s.State == volume.Remote || s.Empty || retained {
			continue
		}
		if s.State == volume.Local {
			e.b.uploader.skipStagger(p)
		}
		if !e.evict(ctx, state, p, s, pass, keepRehydrated) {
			state.due = now
			return
		}
	}
}

// evictAlertFailures is how often in a row a partition's eviction must fail to appear in the status.
const evictAlertFailures = 5

// evict evicts one segment. It returns false if this segment, and therefore all later segments,
// must stay local.
func (e *evictor) evict(ctx context.Context, state *evictionState, p *volume.Partition, s volume.Segment, pass *pass, policy rehydratedPolicy) bool {
	if ctx.Err() != nil || !e.b.mayAct() {
		return false
	}
	reason, err := e.b.evict(ctx, p, s, pass, policy)
	switch {
	case err == nil:
		state.failures = 0
		e.logReachability(reason != status.ReasonUnreachable)
		return reason == "" || allowsLaterEvictions(reason)
	case ctx.Err() != nil:
		return false
	}
	state.notBefore = time.Now().Add(clock.Backoff(evictTick, evictBackoffMax, state.failures))
	state.failures++
	var lasting slog.Attr
	if state.failures >= evictAlertFailures {
		lasting = alert.Event()
	}
	e.b.opt.Log.Warn("eviction failed; retrying", "partition", p.Path(), "segment", s.Name(), "failures", state.failures, "err", err, lasting)
	return false
}

// allowsLaterEvictions reports whether later segments may be evicted although a segment stays local for this
// reason.
func allowsLaterEvictions(reason layout.Reason) bool {
	switch reason {
	case status.ReasonArchived, status.ReasonStartFile, status.ReasonDamaged, status.ReasonDisputed, status.ReasonBrokerMustStop:
		return true
	}
	return false
}

// logReachability logs that the store is unreachable, once a minute for all partitions together,
// and logs once when the store is reachable again.
func (e *evictor) logReachability(reachable bool) {
	switch log := e.b.opt.Log; {
	case reachable && !e.unreachableLogged.IsZero() && e.b.volume.StoreCheck.Err() == nil:
		log.Info("the store is reachable again; evictions resume")
		e.unreachableLogged = time.Time{}
	case !reachable && time.Since(e.unreachableLogged) >= evictBackoffMax:
		log.Warn("eviction failed; retrying when the store is reachable", "err", e.b.volume.StoreCheck.Err())
		e.unreachableLogged = time.Now()
	}
}

// pass is one scan over several partitions. It reads the broker's checkpoints at most once, when
// they are first needed.
type pass struct {
	v       *volume.Volume
	read    bool
	bounds  layout.Bounds
	err     error
	scanned int // number of segments
}

func (e *evictor) pass() *pass { return &pass{v: e.b.volume} }

func (p *pass) readBounds() bool {
	if !p.read {
		p.bounds, p.err = p.v.Table.Bounds()
		p.read = true
	}
	return p.err == nil
}

// reasonLocal returns why a segment may not be evicted, or "" if it may. It uses only the segment
// table.
func (p *pass) reasonLocal(part *volume.Partition, s volume.Segment) layout.Reason {
	if !p.readBounds() {
		return status.ReasonBounds
	}
	return part.Evictable(s.Start, p.bounds)
}

// blockedByCheckpoint returns the broker's checkpoint that forbids the eviction, or "" if there is
// none.
func (p *pass) blockedByCheckpoint(part *volume.Partition, s volume.Segment) layout.Reason {
	if !p.readBounds() {
		return status.ReasonBounds
	}
	return part.BlockedBy(p.bounds, s.Next)
}

// lockEviction waits until no other goroutine is evicting f, and locks f. The evictor and each
// EvictNow call process the same segments, and without the lock the slower caller would mistake the
// other's work for a change of the segment.
func (b *Background) lockEviction(ctx context.Context, f *volume.File) (unlock func(), err error) {
	ended := make(chan struct{})
	for {
		other, taken := b.evicting.LoadOrStore(f, ended)
		if !taken {
			return func() {
				b.evicting.Delete(f)
				close(ended)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// evict evicts a segment, or returns why it stays local. It checks the segment table first, so that
// nothing is opened or flushed for a segment that must stay.
func (b *Background) evict(ctx context.Context, p *volume.Partition, s volume.Segment, pass *pass, policy rehydratedPolicy) (layout.Reason, error) {
	unlock, err := b.lockEviction(ctx, s.File)
	if err != nil {
		return "", err
	}
	defer unlock()
	// The segment may have been evicted and rehydrated since the caller selected it, so the checks
	// use its current state. An eviction or a rehydration may have been interrupted.
	if state := s.File.State(); state != volume.Evicting && state != volume.Rehydrating {
		switch reason := cmp.Or(pass.reasonLocal(p, s), b.riskReason(p)); reason {
		case "":
		case status.ReasonRemote:
			return "", nil // another goroutine has evicted it
		default:
			return reason, nil
		}
	}
	if policy == keepRehydrated && time.Now().Before(keptUntil(s)) {
		return status.ReasonRetention, nil
	}

	evict := b.volume.Transfers.Evict
	if policy == evictOnRequest {
		evict = b.volume.Transfers.EvictOnRequest
	}
	err = evict(ctx, p, s)

	var refused *volume.Refused
	switch {
	case err == nil:
		b.losses.forget(p)
		b.opt.Metrics.Evicted(s.Record.Size)
		b.opt.Log.Debug("evicted", "partition", p.Path(), "segment", s.Name(), "bytes", s.Record.Size)
		return "", nil
	case errors.Is(err, ownership.ErrNotOwner):
		b.learnedNotOwner(err)
		return "", err
	case !errors.As(err, &refused):
		return "", err
	case refused.Reason == status.ReasonRemote, s.File.State() == volume.Remote:
		return "", nil
	case refused.Reason == status.ReasonLost:
		b.losses.add(p, s.File)
	}
	return refused.Reason, nil
}

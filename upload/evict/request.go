package evict

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

// Amount is a number of segments and their bytes.
type Amount struct {
	Segments int64
	Bytes    int64
}

// Add counts one segment.
func (a *Amount) Add(bytes int64) {
	a.Segments++
	a.Bytes += bytes
}

// Step is one upload or eviction, by EvictNow or by the background while EvictNow ran, or a notice
// that EvictNow is waiting for a segment.
type Step struct {
	Action  string // upload, evict, repair or wait
	Segment string // path relative to the backing directory
	Bytes   int64
	// Done and Total are the bytes evicted so far and the total bytes to evict.
	Done, Total int64
	Why         string // the reason for a wait
}

// Result counts the segments that were uploaded and evicted during EvictNow, by the call itself or
// by the background loops, and the segments that stay local. The fields that end in Before count
// the work that was already done when the call began.
type Result struct {
	Uploaded, Evicted             Amount
	Repaired                      Amount // damaged segments that were evicted, and are not included in Evicted
	Shared                        Amount // uploaded by another volume, and not included in Uploaded
	UploadedBefore, EvictedBefore Amount // among the segments to evict, and among the selected topics
	Stayed                        map[layout.Reason]Amount
	// NotDue counts the local segments that were not due for eviction. It is empty if all is set.
	NotDue map[layout.Reason]Amount
	// Cause is the first error of an upload or an eviction that kept a segment local, or nil.
	Cause error

	Scanned int // number of times that a segment was checked
}

const (
	// RefusalTimeout is how long EvictNow waits for a segment whose upload is refused.
	RefusalTimeout = 10 * time.Second
	// evictNowInterval is the time between two checks if there is no event. Polling is needed
	// because the reason for refusing an upload can end without an event.
	evictNowInterval = time.Second
	// evictNowConcurrency is the most partitions in which EvictNow evicts at once. Each eviction waits for
	// a request to the store and for several fsyncs.
	evictNowConcurrency = 16
)

// EvictNow uploads and evicts segments of the selected topics, or of all topics if topics is nil.
// It evicts the segments that are due under local retention or, if all is set, every evictable
// segment. It first repairs the damaged segments, by evicting them whatever their retention is.
// Segments that are sealed after the call are ignored. EvictNow returns when each segment
// is remote or is known to stay local. The Result gives the reasons for staying, such as the
// broker's checkpoints or an upload that kept failing during the call. If progress is not nil, one
// goroutine at a time calls it for each step.
//
// EvictNow fails with [loop.ErrPaused] or [loop.ErrStopped], with the volume's error if this mount is not the
// owner, or with the error of ctx. The Result then describes the work done so far. If a partition
// makes no progress (see StallTimeout), EvictNow finishes the other partitions and then fails.
func (e *Evictor) EvictNow(ctx context.Context, topics func(string) bool, all bool, progress func(Step)) (Result, error) {
	ctx = e.Volume.Pacer.For(ctx, diskpacer.Evict)
	r, err := e.beginWithRepairs(ctx, topics, progress)
	if err != nil {
		return r.result, err
	}

	r.collect(topics, all)
	for _, t := range r.targets {
		e.uploads.MakeUrgent(t.p)
	}
	r.noticed = time.Now()
	for {
		uploaded := e.uploads.Finished()
		changed := e.Gate.Changed.Wait()
		if err := e.Gate.Blocked(); err != nil {
			return r.result, err
		}
		pass := e.pass()
		r.advanceAll(ctx, pass)
		if err := ctx.Err(); err != nil || len(r.targets) == 0 {
			return r.result, cmp.Or(err, r.stallError())
		}
		select {
		case <-ctx.Done():
		case <-uploaded:
		case <-changed:
		case <-time.After(evictNowInterval):
		}
		select {
		case <-ctx.Done():
		case <-time.After(loop.ScanDelay(pass.scanned)):
		}
	}
}

// request is the state of one EvictNow call.
type request struct {
	e        *Evictor
	began    time.Time
	progress func(Step)
	targets  []*target

	// During advanceAll, mu guards the fields below and the pass. It is released only for an eviction.
	mu          sync.Mutex
	done, total int64
	result      Result
	counted     map[*volume.File]bool // the damaged segments, which result already includes
	noticed     time.Time             // when the caller last got a step
	stalls      []error               // one for each partition that was abandoned
}

// newRequest waits until segments may be evicted. The request is not nil even if there is an error.
func (e *Evictor) newRequest(ctx context.Context) (*request, error) {
	r := &request{
		e: e, began: time.Now(), counted: map[*volume.File]bool{},
		result: Result{Stayed: map[layout.Reason]Amount{}, NotDue: map[layout.Reason]Amount{}},
	}
	if err := e.Gate.WaitForOwner(ctx); err != nil {
		return r, err
	}
	return r, e.awaitScan(ctx)
}

// target is a partition with its segments that are to be evicted.
type target struct {
	p            *volume.Partition
	rest         []pendingSegment // segments not yet evicted, oldest first
	stuck        layout.Reason    // why rest[0] stays local; "" while that is unknown
	progressed   time.Time        // when it last made progress
	failingSince time.Time        // when the eviction of rest[0] first failed, if it is being retried
	finished     bool
}

// pendingSegment is a segment that is to be evicted.
type pendingSegment struct {
	baseOffset uint64
	file       *volume.File
	bytes      int64
	uploaded   bool // as of the last check
}

// collect lists the segments that are to be evicted. If all is set, it also counts the segments
// that can never be evicted.
func (r *request) collect(topics func(string) bool, all bool) {
	now := time.Now()
	parts := partitionCounts(r.e.Volume)
	for _, p := range r.e.Volume.Table.Partitions() {
		topic := p.Name().Topic
		if topics != nil && !topics(topic) {
			continue
		}
		segs := slices.DeleteFunc(p.Segments(), func(s volume.Segment) bool { return r.counted[s.File] })
		r.countRemote(segs)
		untiered := r.e.unevictedReason(p)
		if !all {
			segs = r.due(p, segs, parts[topic], untiered, now)
		}
		t := &target{p: p, progressed: now}
		for _, s := range segs {
			r.add(t, s, untiered)
		}
		if len(t.rest) > 0 {
			r.targets = append(r.targets, t)
		}
	}
}

// countRemote counts the segments that are remote already.
func (r *request) countRemote(segs []volume.Segment) {
	for _, s := range segs {
		if s.State == volume.Remote || s.State == volume.Rehydrating {
			r.result.EvictedBefore.Add(s.Record.Size)
		}
	}
}

// add appends a segment to the target's list, or counts the segment if it cannot be evicted.
// untiered is the reason why the whole partition is not tiered, or "".
func (r *request) add(t *target, s volume.Segment, untiered layout.Reason) {
	switch bytes := localSize(s); {
	case s.State == volume.Quarantined:
		r.countStayed(status.ReasonQuarantine, bytes)
	case s.State == volume.Remote || s.State == volume.Rehydrating || s.Empty:
	case untiered != "":
		r.countStayed(untiered, bytes)
	case s.Active:
		r.countStayed(status.ReasonActive, bytes)
	default:
		t.rest = append(t.rest, pendingSegment{s.Start, s.File, bytes, s.CountsAsUploaded()})
		if s.CountsAsUploaded() {
			r.result.UploadedBefore.Add(bytes)
		}
		r.total += bytes
	}
}

// countUploaded counts a segment that has reached the store, from this volume or from another.
func (r *request) countUploaded(bytes int64, byAnother bool) {
	if byAnother {
		r.result.Shared.Add(bytes)
	} else {
		r.result.Uploaded.Add(bytes)
	}
}

func (r *request) countStayed(why layout.Reason, bytes int64) { count(r.result.Stayed, why, bytes) }

// count adds one segment to the amount of a reason.
func count(amounts map[layout.Reason]Amount, why layout.Reason, bytes int64) {
	a := amounts[why]
	a.Add(bytes)
	amounts[why] = a
}

// noteCause keeps the first error that left a segment of a partition local. err may be nil.
func (r *request) noteCause(p *volume.Partition, err error) {
	if err != nil && r.result.Cause == nil {
		r.result.Cause = fmt.Errorf("%s: %w", p.Path(), err)
	}
}

func (r *request) step(action string, t *target, s volume.Segment, bytes int64) {
	if action == "evict" {
		r.done += bytes
	}
	t.progressed = time.Now()
	r.report(Step{Action: action, Segment: t.p.Path() + "/" + s.Name(), Bytes: bytes})
}

// report passes a step to the caller, with the totals so far.
func (r *request) report(s Step) {
	r.noticed = time.Now()
	if r.progress != nil {
		s.Done, s.Total = r.done, r.total
		r.progress(s)
	}
}

// advanceAll advances the targets, several at a time, and removes the finished ones.
func (r *request) advanceAll(ctx context.Context, pass *pass) {
	slots := r.e.Volume.Pacer.NewSlots(diskpacer.Evict, evictNowConcurrency)
	var running sync.WaitGroup
	for _, t := range r.targets {
		// The reserve of a full disk has space for only a few evictions at once.
		if r.e.Volume.Disk.Reserve.MayBeNeeded() {
			running.Wait()
		}

		slots.Acquire()
		running.Go(func() {
			defer slots.Release()
			r.mu.Lock()
			defer r.mu.Unlock()
			t.finished = r.advance(ctx, t, pass) || r.abandonStalled(t)
		})
	}
	running.Wait()

	r.targets = slices.DeleteFunc(r.targets, func(t *target) bool { return t.finished })
}

// advance evicts the target's segments that can be evicted now. It reports whether the target is
// finished.
func (r *request) advance(ctx context.Context, t *target, pass *pass) bool {
	segs := t.p.Segments()
	pass.scanned += len(segs)
	r.result.Scanned += len(segs)
	for i := range t.rest {
		w := &t.rest[i]
		if s, ok := w.find(segs); ok && s.CountsAsUploaded() && !s.Empty && !w.uploaded {
			w.uploaded = true
			r.countUploaded(w.bytes, r.e.Volume.Transfers.Adopted(w.file))
			r.step("upload", t, s, w.bytes)
		}
	}
	for t.stuck == "" && len(t.rest) > 0 && ctx.Err() == nil {
		w := t.rest[0]
		if s, ok := w.find(segs); ok && !s.Empty {
			why, wait := r.evict(ctx, t, s, pass)
			if wait {
				return false
			}
			t.failingSince = time.Time{}
			switch {
			case r.counted[s.File]:
			case why == "":
				r.result.Evicted.Add(w.bytes)
				r.step("evict", t, s, w.bytes)
			case allowsLaterEvictions(why):
				r.countStayed(why, w.bytes)
			default:
				t.stuck = why
				continue
			}
		}
		t.rest = t.rest[1:] // evicted, deleted by the broker, or empty
	}
	if t.stuck != "" {
		if r.e.retention.Load().UntieredReason(t.p) == "" && r.uploading(t, segs) {
			return false
		}
		r.countRest(t, segs)
		return true
	}
	return len(t.rest) == 0
}

// find looks the segment up in segs, which must be sorted. It returns false if the broker has
// deleted or replaced the segment.
func (w pendingSegment) find(segs []volume.Segment) (volume.Segment, bool) {
	i := sort.Search(len(segs), func(i int) bool { return segs[i].Start >= w.baseOffset })
	if i == len(segs) || segs[i].Start != w.baseOffset || segs[i].File != w.file {
		return volume.Segment{}, false
	}
	return segs[i], true
}

// uploading reports whether the upload of any segment of the target is still worth waiting for,
// although the first segment stays local.
func (r *request) uploading(t *target, segs []volume.Segment) bool {
	for _, w := range t.rest {
		s, ok := w.find(segs)
		if !ok || s.State != volume.Local || s.Empty {
			continue
		}
		why, final := r.e.uploads.ShouldStopWaiting(t.p, s, r.began, RefusalTimeout)
		switch {
		case !final:
			return true
		case why != status.ReasonTooLarge && !AwaitsCheckpoint(why):
			return false // later segments wait for this segment
		}
	}
	return false
}

// evict evicts one segment, or returns why it stays local. If wait is true, the outcome is not
// known yet and the caller must try again.
func (r *request) evict(ctx context.Context, t *target, s volume.Segment, pass *pass) (why layout.Reason, wait bool) {
	switch s.State {
	case volume.Remote, volume.Rehydrating:
		return "", false
	case volume.Quarantined:
		return status.ReasonQuarantine, false
	}
	if untiered := r.e.unevictedReason(t.p); untiered != "" { // tiering was turned off during the call
		return untiered, false
	}
	if s.State == volume.Local {
		t.failingSince = time.Time{}
		r.e.uploads.MakeUrgent(t.p)
		why, final := r.e.uploads.ShouldStopWaiting(t.p, s, r.began, RefusalTimeout)
		return why, !final
	}

	pass.readBounds() // the eviction then only reads the pass
	r.mu.Unlock()
	why, err := r.e.evict(ctx, t.p, s, pass, evictOnRequest)
	r.mu.Lock()

	if suspect, found := r.e.Volume.Damage.Describe(s.File); found && why == status.ReasonChanged {
		r.repair(ctx, suspect, false)
		return "", !r.counted[s.File] // a suspect that is not damaged can be evicted after all
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return "", true
	case err != nil && r.retriesEviction(t, err):
		return "", true
	case err != nil && why != status.ReasonUnreachable:
		r.e.Log.Warn("eviction failed", "partition", t.p.Path(), "segment", s.Name(), "err", err)
		r.noteCause(t.p, err)
		return status.ReasonEvictionFailed, false
	}
	// A segment that was refused because it changed, or because its object is lost, is uploaded
	// again. If that has already happened, the segment has a different marker.
	now, uploaded := s.File.Record()
	return why, why != "" && (!uploaded || now != s.Record)
}

// countRest counts the segments of a target that stay local. The first segment is counted under
// t.stuck, and each later segment under its own reason or else under ReasonBehind.
func (r *request) countRest(t *target, segs []volume.Segment) {
	r.countStayed(t.stuck, t.rest[0].bytes)
	r.noteCause(t.p, r.e.uploads.LastError(t.p))
	if t.stuck == status.ReasonUnreachable {
		r.noteCause(t.p, r.e.Volume.StoreCheck.Err())
	}
	reasons := r.e.reasons(t.p)
	for _, w := range t.rest[1:] {
		if _, ok := w.find(segs); !ok {
			continue
		}
		own := reasons[w.baseOffset]
		if own == "" {
			own = status.ReasonBehind
		}
		r.countStayed(own, w.bytes)
	}
}

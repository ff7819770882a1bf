package upload

import (
	"cmp"
	"context"
	"fmt"
	"sort"
	"time"

	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/tier"
)

// Amount is a number of segments and their bytes.
type Amount struct {
	Segments int64
	Bytes    int64
}

func (a *Amount) add(bytes int64) {
	a.Segments++
	a.Bytes += bytes
}

// Step is one upload or eviction, by EvictNow or by the background while EvictNow ran, or a notice
// that EvictNow is waiting for a segment.
type Step struct {
	Action  string // upload, evict or wait
	Segment string // path relative to the volume's root
	Bytes   int64
	// Done and Total count bytes of all that is to be evicted.
	Done, Total int64
	Why         string // what a wait is for
}

// Result counts what was uploaded and evicted during EvictNow, by it or by the background, and what stays local. The
// fields with Before count what was done already when the call began.
type Result struct {
	Uploaded, Evicted             Amount
	UploadedBefore, EvictedBefore Amount // of what was to be evicted; of the topics asked for
	Stayed                        map[layout.Reason]Amount
	// NotDue counts the local segments that were not to be evicted. It is empty with all.
	NotDue map[layout.Reason]Amount
	// Cause is the first error of an upload or an eviction that kept a segment local, or nil.
	Cause error

	looks int // at a segment
}

const (
	// refusedLong is how long EvictNow waits for a segment whose upload is refused.
	refusedLong = 10 * time.Second
	// evictNowPace is the time between two looks without an event: a reason against an
	// upload can end without one.
	evictNowPace = time.Second
)

// EvictNow uploads and evicts, of the topics that the function picks (nil: all),
// what retention says is due, or with all everything that may go. Segments sealed
// later do not count. It returns when each of them is remote or is known to stay,
// and says why those stay: the broker's checkpoints, an upload that failed since
// the call, and so on. progress, if not nil, is called for each step by this
// goroutine.
//
// It fails with [ErrPaused] or [ErrStopped], with the volume's error while this
// mount does not own it, or with ctx's; the Result then says what was done. It also fails, after
// it has finished the other partitions, if one makes no progress: see stallTimeout.
func (b *Background) EvictNow(ctx context.Context, topics func(string) bool, all bool, progress func(Step)) (Result, error) {
	r, err := b.newRequest(ctx, topics, all)
	if err != nil {
		return r.result, err
	}
	for _, t := range r.targets {
		b.uploader.makeUrgent(t.p)
	}
	r.progress, r.noticed = progress, time.Now()
	b.opt.Volume.AskAgain()
	for {
		uploaded, changed := b.uploader.changed.wait(), b.changed.wait()
		if err := b.blocked(); err != nil {
			return r.result, err
		}
		pass := &pass{v: b.opt.Volume}
		waiting := r.targets[:0]
		for _, t := range r.targets {
			if !r.advance(ctx, t, pass) && !r.abandonStalled(t) {
				waiting = append(waiting, t)
			}
		}
		r.targets = waiting
		if err := ctx.Err(); err != nil || len(waiting) == 0 {
			return r.result, cmp.Or(err, r.stallError())
		}
		select {
		case <-ctx.Done():
		case <-uploaded:
		case <-changed:
		case <-time.After(evictNowPace):
		}
		select {
		case <-ctx.Done():
		case <-time.After(restAfter(pass.looked)):
		}
	}
}

// request is one EvictNow.
type request struct {
	b           *Background
	began       time.Time
	progress    func(Step)
	targets     []*target
	done, total int64
	result      Result
	noticed     time.Time // when the caller last got a step
	stalls      []error   // one for each partition that was abandoned
}

// newRequest lists the segments that are to be evicted. It returns a request with an error too.
func (b *Background) newRequest(ctx context.Context, topics func(string) bool, all bool) (*request, error) {
	r := &request{b: b, began: time.Now(), result: Result{Stayed: map[layout.Reason]Amount{}, NotDue: map[layout.Reason]Amount{}}}
	if err := b.waitForOwner(ctx); err != nil {
		return r, err
	}
	if err := b.awaitCatalog(ctx); err != nil {
		return r, err
	}
	r.collect(topics, all)
	return r, nil
}

// target is a partition with the segments that are to go.
type target struct {
	p          *tier.Partition
	rest       []wanted      // what is not evicted yet, oldest first
	stuck      layout.Reason // why the first of rest stays; "" while that is not known
	progressed time.Time     // when it last made progress
}

// wanted is a segment that is to be evicted.
type wanted struct {
	start    uint64
	file     *tier.File
	bytes    int64
	uploaded bool // at the last look
}

// collect lists the segments that are to be evicted. With all, it also counts those that can never be evicted.
func (r *request) collect(topics func(string) bool, all bool) {
	opt := &r.b.opt
	now := time.Now()
	parts := shares(opt.Volume)
	for _, p := range opt.Volume.Partitions() {
		topic := p.Name().Topic
		if topics != nil && !topics(topic) {
			continue
		}
		rule := opt.Retention.For(topic)
		segs := p.Segments()
		r.countRemote(segs)
		never := r.b.never(p)
		if !all {
			segs = r.due(segs, rule, parts[topic], never, now)
		}
		t := &target{p: p, progressed: now}
		for _, s := range segs {
			r.add(t, s, never)
		}
		if len(t.rest) > 0 {
			r.targets = append(r.targets, t)
		}
	}
}

// countRemote counts the segments that are remote already.
func (r *request) countRemote(segs []tier.Segment) {
	for _, s := range segs {
		if s.State == tier.Remote || s.State == tier.Filling {
			r.result.EvictedBefore.add(s.Record.Size)
		}
	}
}

// add puts a segment on the target's list, or counts it if it cannot be evicted. never is the reason why nothing of the
// partition can be; "" if there is none.
func (r *request) add(t *target, s tier.Segment, never layout.Reason) {
	switch bytes := localSize(s); {
	case s.State == tier.Quarantined:
		r.countStayed(tier.ReasonQuarantine, bytes)
	case s.State == tier.Remote || s.State == tier.Filling || s.Empty:
	case never != "":
		r.countStayed(never, bytes)
	case s.Active:
		r.countStayed(tier.ReasonActive, bytes)
	default:
		t.rest = append(t.rest, wanted{s.Start, s.File, bytes, s.Held()})
		if s.Held() {
			r.result.UploadedBefore.add(bytes)
		}
		r.total += bytes
	}
}

func (r *request) countStayed(why layout.Reason, bytes int64) { count(r.result.Stayed, why, bytes) }

// count adds one segment to the amount of a reason.
func count(amounts map[layout.Reason]Amount, why layout.Reason, bytes int64) {
	a := amounts[why]
	a.add(bytes)
	amounts[why] = a
}

// noteCause keeps the first error that left a segment of a partition local. err may be nil.
func (r *request) noteCause(p *tier.Partition, err error) {
	if err != nil && r.result.Cause == nil {
		r.result.Cause = fmt.Errorf("%s: %w", p.Path(), err)
	}
}

func (r *request) step(action string, t *target, s tier.Segment, bytes int64) {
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

// advance evicts what can be evicted of a target now. It returns true when nothing is left to wait for.
func (r *request) advance(ctx context.Context, t *target, pass *pass) bool {
	segs := t.p.Segments()
	pass.looked += len(segs)
	r.result.looks += len(segs)
	for i := range t.rest {
		w := &t.rest[i]
		if s, ok := w.find(segs); ok && s.Held() && !s.Empty && !w.uploaded {
			w.uploaded = true
			r.result.Uploaded.add(w.bytes)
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
			switch {
			case why == "":
				r.result.Evicted.add(w.bytes)
				r.step("evict", t, s, w.bytes)
			case staysAlone(why):
				r.countStayed(why, w.bytes)
			default:
				t.stuck = why
				continue
			}
		}
		t.rest = t.rest[1:] // evicted, deleted by the broker, or without a byte
	}
	if t.stuck != "" {
		if r.b.never(t.p) == "" && r.uploading(t, segs) {
			return false
		}
		r.countRest(t, segs)
		return true
	}
	return len(t.rest) == 0
}

// find returns the wanted segment from the present ones, which are in order. It is not there if the broker has deleted or replaced it.
func (w wanted) find(segs []tier.Segment) (tier.Segment, bool) {
	i := sort.Search(len(segs), func(i int) bool { return segs[i].Start >= w.start })
	if i == len(segs) || segs[i].Start != w.start || segs[i].File != w.file {
		return tier.Segment{}, false
	}
	return segs[i], true
}

// uploading reports whether the upload of any segment of the target is still worth waiting for, although the first one stays local.
func (r *request) uploading(t *target, segs []tier.Segment) bool {
	for _, w := range t.rest {
		s, ok := w.find(segs)
		if !ok || s.State != tier.Local || s.Empty {
			continue
		}
		why, final := r.b.uploader.gaveUp(t.p, s, r.began, refusedLong)
		switch {
		case !final:
			return true
		case why != tier.ReasonTooLarge && !awaitsCheckpoint(why):
			return false // those behind wait for this one
		}
	}
	return false
}

// evict evicts one segment, or returns why it stays. With wait it is not decided yet: the caller must try again.
func (r *request) evict(ctx context.Context, t *target, s tier.Segment, pass *pass) (why layout.Reason, wait bool) {
	switch s.State {
	case tier.Remote, tier.Filling:
		return "", false
	case tier.Quarantined:
		return tier.ReasonQuarantine, false
	}
	if never := r.b.never(t.p); never != "" { // tiering was turned off during the call
		return never, false
	}
	if s.State == tier.Local {
		r.b.uploader.makeUrgent(t.p)
		why, final := r.b.uploader.gaveUp(t.p, s, r.began, refusedLong)
		return why, !final
	}
	why, err := r.b.evict(ctx, t.p, s, pass)
	switch {
	case err != nil && ctx.Err() != nil:
		return "", true
	case err != nil:
		r.b.opt.Log.Warn("eviction failed", "partition", t.p.Path(), "segment", s.Name(), "err", err)
		r.noteCause(t.p, err)
		return ReasonEvictionFailed, false
	}
	// What was refused because it changed, or its object is lost, is uploaded anew. That may be done already: then it has another record.
	now, held := s.File.Record()
	return why, why != "" && (!held || now != s.Record)
}

// countRest counts the segments of a target that stay local: the first for the reason in stuck, each other one for its own
// reason, or because it is behind the first.
func (r *request) countRest(t *target, segs []tier.Segment) {
	r.countStayed(t.stuck, t.rest[0].bytes)
	r.noteCause(t.p, r.b.uploader.lastError(t.p))
	if t.stuck == tier.ReasonAway {
		r.noteCause(t.p, r.b.opt.Volume.StoreAway())
	}
	reasons := r.b.reasons(t.p)
	for _, w := range t.rest[1:] {
		if _, ok := w.find(segs); !ok {
			continue
		}
		own := reasons[w.start]
		if own == "" {
			own = ReasonBehind
		}
		r.countStayed(own, w.bytes)
	}
}

package coldread

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/metrics/status"
)

// stallTimeout is how long a startup may last without progress.
const stallTimeout = 10 * time.Minute

// minMeasured is the evicted data, in bytes, from which the duration of a startup shows its speed.
const minMeasured = 256 << 20

// startupPending is the end time that a StartupTable stores for a process that has created segments
// but has not yet opened an existing one, so that its startup may still follow. Older binaries read
// the value as a startup that ended long ago.
var startupPending = time.Unix(0, 1)

// StartupTable preserves the startup state of brokers for the next daemon. *session.Table
// implements it. Its methods are called with a lock held and must not block.
type StartupTable interface {
	Starts() []session.Startup
	SetStart(session.Startup) bool
	DropStart(session.Startup)
}

// startups tracks the broker processes and which of them are starting.
type startups struct {
	active atomic.Int32 // the number of brokers that are starting
	rate   atomic.Int64 // see Policy.StartupRate
	table  StartupTable // nil if the state is not preserved

	mu       sync.Mutex // guards the following fields; a leaf lock, except for table
	brokers  map[process]*broker
	threads  map[uint32]process // caches the process of each thread for a second
	since    time.Time          // when threads was last reset
	pruned   time.Time          // when lookUp last removed the brokers that have exited
	older    map[process]bool   // see wroteUnnoticed
	deciding sync.Mutex         // guards admitted, and is acquired before mu
	admitted map[process]bool   // the decision for each process that has started
}

// broker is the startup state of a process that has opened segments for writing.
type broker struct {
	phase           phase
	inherited       bool      // the startup began before this policy was created
	loading         bool      // has opened segments of partitions that load after the metadata
	began, last     time.Time // the beginning of the startup and its latest progress
	saved           time.Time // the time of the progress that was last saved
	waiting         int       // waiting reads that are certainly part of the startup
	segments, bytes int64
	stamp           fileStamp // the serving file when the broker began to load its partitions
}

type phase uint8

const (
	// pending means that the process has only created segments, or that its startup ended before it
	// began to load its partitions.
	pending phase = iota
	ongoing
	over
)

// inherit loads the state that the previous daemon has saved. Older binaries did not track progress
// and ended a startup after a fixed time. Such a startup continues here until one of the usual
// conditions ends it.
func (s *startups) inherit(k StartupTable) {
	s.table, s.brokers = k, map[process]*broker{}
	if k == nil {
		return
	}
	now := time.Now()
	for _, saved := range k.Starts() {
		b := &broker{phase: over}
		switch {
		case saved.Until.After(startupPending):
			b = &broker{phase: ongoing, inherited: true, began: saved.Since, last: now, saved: now}
			if saved.Since.IsZero() {
				b.began = saved.Until.Add(-stallTimeout)
			}
			s.active.Add(1)
		case !saved.Until.IsZero():
			b.phase = pending
		}
		s.brokers[process{saved.PID, saved.Born}] = b
	}
}

func (s *startups) opened(tid uint32, o Opening, serving fileStamp, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, b := s.register(tid, now)
	if b == nil {
		return
	}

	again := o.Segment.openedBy.Swap(p.key()) == p.key()
	if o.Created || b.phase == over {
		return
	}
	s.load(p, b, o.UsedFirst, serving, now)
	if !again || b.segments == 0 {
		b.segments++
	}
}

// named records that a process with the name of the broker's program reads evicted data.
func (s *startups) named(tid uint32, serving fileStamp, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, b := s.register(tid, now); b != nil && b.phase != over {
		s.load(p, b, false, serving, now)
	}
}

// read records that a thread has read the given number of bytes of an evicted segment, or has made
// other progress.
func (s *startups) read(tid uint32, bytes int, now time.Time) {
	if s.active.Load() == 0 || tid == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, b := s.startupOf(tid, now); b != nil {
		b.bytes += int64(bytes)
		s.progress(p, b, now)
	}
}

func (s *startups) isStarting(tid uint32, now time.Time) bool {
	if s.active.Load() == 0 || tid == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, b := s.startupOf(tid, now)
	return b != nil
}

// readsOnce reports whether a thread's process is not a broker, or is a broker that is starting.
func (s *startups) readsOnce(tid uint32, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.processOf(tid, now)
	b := s.brokers[p]
	return ok && (b == nil || b.phase == ongoing)
}

// trackWait keeps the startup of a thread's process, if there is one, from timing out until done is
// called.
func (s *startups) trackWait(tid uint32, now time.Time) (done func()) {
	if s.active.Load() == 0 || tid == 0 {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, b := s.startupOf(tid, now)
	if b == nil {
		return func() {}
	}
	b.waiting++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		b.waiting--
		b.last = time.Now()
	}
}

// isBroker reports whether a thread's process is a known broker.
func (s *startups) isBroker(tid uint32, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.processOf(tid, now)
	return ok && s.brokers[p] != nil
}

// processes returns the known brokers.
func (s *startups) processes() []process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.brokers))
}

func (s *startups) admit(tid uint32, decide func(pid uint32, inherited bool) bool) bool {
	s.mu.Lock()
	p, ok := s.processOf(tid, time.Now())
	s.mu.Unlock()
	if !ok {
		return true
	}
	s.deciding.Lock()
	defer s.deciding.Unlock()
	if ok, decided := s.admitted[p]; decided {
		return ok
	}
	for old := range s.admitted {
		if !old.alive() {
			delete(s.admitted, old)
		}
	}
	if s.admitted == nil {
		s.admitted = map[process]bool{}
	}
	s.admitted[p] = decide(p.pid, s.isInherited(p))
	return s.admitted[p]
}

func (s *startups) isInherited(p process) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.brokers[p]
	return b != nil && b.phase == ongoing && b.inherited
}

// wrote ends the startup of a thread's process, or all startups if tid is 0.
func (s *startups) wrote(tid uint32, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tid == 0 {
		for p, b := range s.brokers {
			s.end(p, b)
		}
		return
	}
	if p, b := s.startupOf(tid, now); b != nil {
		s.end(p, b)
	}
}

// endServing ends the startups of brokers whose serving file has changed. A volume has only one
// broker, so the change is attributed to the broker that is starting.
func (s *startups) endServing(now fileStamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, b := range s.brokers {
		switch {
		case !now.known:
		case now.serves:
			b.loading = true
			s.end(p, b)
		case !b.stamp.known: // the startup began before a takeover
			b.stamp = now
		case now != b.stamp:
			s.end(p, b)
		}
	}
}

// list returns the startups that are in progress.
func (s *startups) list(now time.Time) (all []status.BrokerStart) {
	if s.active.Load() == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetExited()
	for p, b := range s.brokers {
		s.endStalled(p, b, now)
		if b.phase == ongoing {
			all = append(all, status.BrokerStart{
				PID: int(p.pid), Since: b.began, SegmentsOpened: b.segments, EvictedBytesRead: b.bytes,
			})
		}
	}
	return all
}

// The following methods require that the caller holds s.mu.

// register makes the process of a thread a known broker. The state is nil if the process has exited.
func (s *startups) register(tid uint32, now time.Time) (process, *broker) {
	p, ok := s.processOf(tid, now)
	if ok && s.brokers[p] == nil {
		s.forgetExited()
		s.brokers[p] = new(broker)
		s.save(p, s.brokers[p])
	}
	return p, s.brokers[p]
}

// load records that a broker loads a partition, which begins or continues its startup.
func (s *startups) load(p process, b *broker, usedFirst bool, serving fileStamp, now time.Time) {
	if b.phase == pending {
		*b = broker{phase: ongoing, began: now, waiting: b.waiting}
		s.active.Add(1)
	}
	if !b.loading { // until now, a previous process may still have been exiting
		b.loading = !usedFirst
		b.stamp = serving
	}
	s.progress(p, b, now)
	if serving.serves {
		s.end(p, b)
	}
}

// startupOf returns the process of a thread and its state. The state is nil unless the process is
// starting.
func (s *startups) startupOf(tid uint32, now time.Time) (process, *broker) {
	p, ok := s.processOf(tid, now)
	b := s.brokers[p]
	if !ok || b == nil {
		return p, nil
	}
	s.endStalled(p, b, now)
	if b.phase != ongoing {
		return p, nil
	}
	return p, b
}

// endStalled ends a startup that has made no progress for stallTimeout. The startup may begin
// again.
func (s *startups) endStalled(p process, b *broker, now time.Time) {
	if b.phase == ongoing && b.waiting == 0 && now.Sub(b.last) > stallTimeout {
		b.loading = false
		s.end(p, b)
	}
}

// progress records that a startup has made progress. It saves the state at most once a minute.
func (s *startups) progress(p process, b *broker, now time.Time) {
	b.last = now
	if now.Sub(b.saved) >= time.Minute {
		b.saved = now
		s.save(p, b)
	}
}

// end ends a startup. If the broker has not yet begun to load its partitions, the startup may begin
// again.
func (s *startups) end(p process, b *broker) {
	if b.phase != ongoing {
		return
	}
	if took := b.last.Sub(b.began); b.bytes >= minMeasured && took > 0 && !b.inherited {
		s.rate.Store(int64(float64(b.bytes) / took.Seconds()))
	}

	s.active.Add(-1)
	b.phase = pending
	if b.loading {
		b.phase = over
	}
	s.save(p, b)
}

// save writes the state of a process to the table. If the table is full, the state does not survive
// a takeover.
func (s *startups) save(p process, b *broker) {
	if s.table == nil {
		return
	}
	k := session.Startup{PID: p.pid, Born: p.started}
	switch b.phase {
	case pending:
		k.Until = startupPending
	case ongoing:
		k.Until, k.Since = b.last.Add(stallTimeout), b.began
	}
	s.table.SetStart(k)
}

// forgetExited removes the processes that have exited.
func (s *startups) forgetExited() {
	for p, b := range s.brokers {
		if p.alive() {
			continue
		}
		if b.phase == ongoing {
			s.active.Add(-1)
		}
		delete(s.brokers, p)
		if s.table != nil {
			s.table.DropStart(session.Startup{PID: p.pid, Born: p.started})
		}
	}
}

// processOf returns a thread's process. A broker opens thousands of segments on a few threads, so
// the results are cached for a second. The caller holds mu.
func (s *startups) processOf(tid uint32, now time.Time) (process, bool) {
	if s.threads == nil || now.Sub(s.since) > time.Second || now.Before(s.since) {
		s.threads = map[uint32]process{}
		s.since = now
	}
	p, ok := s.threads[tid]
	if !ok {
		var err error
		if p, err = processOfThread(tid); err != nil {
			return process{}, false
		}
		s.threads[tid] = p
	}
	return p, true
}

package upload

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
)

// A partition with a backlog sends a window of segments in parallel, and they finish in any order.
// Its uploads begin one after the other: the next segment is verified and encoded once the previous
// one is being sent. A partition therefore uses only as many connections as it needs to keep up with
// the disk.
//
// The queue's failures, refusals and backoff are those of its first segment. If a later segment
// fails or is refused, the window stays closed until the first one is done.

// windowSize limits the uploads of a partition that have begun since its oldest running one,
// inclusive. If segment 0 hangs, segments 1 to 7 are uploaded, and segment 8 waits.
const windowSize = 8

// startable returns the segment whose upload can start now, if there is one.
func (q *partitionQueue) startable(now time.Time) (volume.Segment, bool) {
	if q.waiting == 0 || q.windowFull() || q.preparing != nil || q.notBefore.After(now) {
		return volume.Segment{}, false
	}
	if !q.isRunning(q.next) {
		return q.next, true
	}
	if q.failures > 0 || q.windowClosed || q.next.File == q.leading {
		return volume.Segment{}, false
	}
	for _, s := range q.following {
		if !q.isRunning(s) {
			return s, !q.rejected[s.Start].until.After(now)
		}
	}
	return volume.Segment{}, false
}

// leadingSegment returns the segment that no other may overtake, or nil. That is the oldest one of an
// Iggy partition with a backlog. After its topic is recreated, only its upload shows a recovery that the offsets have
// restarted, and a later segment alone could seem to continue the earlier log.
func (u *uploader) leadingSegment(p *volume.Partition, notUploaded int) *volume.File {
	broker := u.b.volume.Table.Broker()
	hasBacklog := notUploaded > 2 // the active segment counts too
	if !hasBacklog || broker == nil || broker.Kind() != layout.Iggy {
		return nil
	}
	if all := p.Segments(); len(all) > 0 {
		return all[0].File
	}
	return nil
}

func (q *partitionQueue) windowFull() bool {
	return q.busy() && q.begun-q.running[0].sequence >= windowSize
}

// busy reports whether any upload of the queue is running.
func (q *partitionQueue) busy() bool { return len(q.running) > 0 }

func (q *partitionQueue) isRunning(s volume.Segment) bool {
	return slices.ContainsFunc(q.running, func(a *attempt) bool { return a.s.File == s.File })
}

// isFirst reports whether an attempt uploads the queue's first segment.
func (q *partitionQueue) isFirst(a *attempt) bool { return a.s.File == q.next.File }

// addRunning adds an attempt to the window of q. The caller holds u.mu.
func (u *uploader) addRunning(q *partitionQueue, a *attempt) {
	u.running++
	u.preparing++
	a.sequence = q.begun
	q.preparing = a
	q.running = append(q.running, a)
}

// removeRunning removes an attempt that has ended from the window of q. The caller holds u.mu.
func (u *uploader) removeRunning(q *partitionQueue, a *attempt) {
	u.running--
	if q.preparing == a {
		u.preparing--
		q.preparing = nil
	}
	q.running = slices.DeleteFunc(q.running, func(other *attempt) bool { return other == a })
}

// noteSending records that the queue's newest attempt is prepared, which lets the next one start.
func (u *uploader) noteSending(q *partitionQueue) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.preparing--
	q.preparing = nil
	q.begun++
	u.wakeup.Wake()
}

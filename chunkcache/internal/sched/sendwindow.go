package sched

import "github.com/tierfs/tierfs/chunkcache/internal/fetch"

// In a fetch round, a broker serves a consumer of many partitions. It first reads a batch header in each
// partition (class predicted), and then sends the data of one after the other (class sending).

// firstResponse is the largest number of predicted sends in the first response of a fetch round, with
// Kafka's default fetch sizes. Such a response has 50 partitions, and the first is never predicted.
const firstResponse = 49

// maxSendWindow is about the size in bytes of such a response.
const maxSendWindow = 48 << 20

// sendWindowLimit returns the size of the send window.
func (s *Scheduler) sendWindowLimit() int64 { return min(maxSendWindow, s.Memory.forSends()) }

// SendWindow limits the jobs of class sending. Such a job occupies the window from its start until
// the caller calls Leave, shortly after the broker's first read of the data or after a timeout, so
// the downloads stay just ahead of the broker. Without the window, the partitions that do not fit
// into the current response would delay those that do.
type SendWindow struct {
	bytes   int64
	started int // jobs of the current fetch round
}

// maySend reports whether the window and the memory of sends allow j to start.
func (s *Scheduler) maySend(j *Job) bool {
	return s.SendWindow.fits(j, s.sendWindowLimit()) && s.Memory.sends < s.Memory.forSends()
}

// fits reports whether j may start in a window of limit bytes. The job that follows the first
// response waits until the window is a third as full, that is, until that response is almost sent.
func (w *SendWindow) fits(j *Job, limit int64) bool {
	if w.started == firstResponse {
		limit /= 3
	}
	return w.bytes == 0 || w.bytes+j.Size <= limit
}

// enter adds a job that starts.
func (w *SendWindow) enter(j *Job) {
	w.bytes += j.Size
	w.started++
	j.inSendWindow = true
}

// Leave makes j's part of the window available to the next jobs, if it has one.
func (w *SendWindow) Leave(j *Job) {
	if j.inSendWindow {
		w.bytes -= j.Size
		j.inSendWindow = false
	}
}

// overtakeSendWindow is called when a broker needs j, a job of class sending that has not started.
// The window is then occupied by data that is not being sent, such as that of another consumer. The
// broker will need the jobs behind j next, so half a window of them start outside the window.
func (s *Scheduler) overtakeSendWindow(j *Job) {
	left := s.sendWindowLimit() / 2
	for left > 0 && j.elem.Next() != nil {
		next := j.elem.Next().Value.(*Job)
		left -= next.Size
		s.Requeue(next, fetch.Predicted)
	}
}

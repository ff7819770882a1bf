package sched

import "github.com/tierfs/tierfs/chunkcache/internal/fetch"

// backgroundQueue times the concurrency, or times the number of readers, is the number of jobs of
// each background class that may be queued.
const backgroundQueue = 8

// Enqueue adds j to the queue of its class.
func (s *Scheduler) Enqueue(j *Job) {
	queue := &s.queues[j.Class]
	beginsRound := j.Class == fetch.Sending && queue.Len() == 0 && s.SendWindow.bytes == 0
	if beginsRound {
		s.SendWindow.started = 0
	}

	j.elem = queue.PushBack(j)
	if j.Class != fetch.Ahead {
		return
	}
	for before := j.elem.Prev(); before != nil && before.Value.(*Job).Due > j.Due; before = j.elem.Prev() {
		queue.MoveBefore(j.elem, before)
	}
}

// Dequeue removes j from its queue, if it is in one.
func (s *Scheduler) Dequeue(j *Job) {
	if j.elem != nil {
		s.queues[j.Class].Remove(j.elem)
		j.elem = nil
	}
}

// Requeue moves a queued job to the end of another queue.
func (s *Scheduler) Requeue(j *Job, k fetch.Class) {
	s.Dequeue(j)
	j.Class = k
	s.Enqueue(j)
}

// Promote gives a queued job the class k of a reader that waits for it. It returns false if an
// equally urgent reader already waits.
func (s *Scheduler) Promote(j *Job, k fetch.Class) bool {
	if !j.Class.IsBackground() && j.Class <= k {
		return false
	}
	if j.Class == fetch.Sending && k != fetch.Lookup { // a lookup does not show that the broker is sending
		s.overtakeSendWindow(j)
	}
	s.Requeue(j, k)
	return true
}

// Demote makes a queued job, whose readers have all left, a background job.
func (s *Scheduler) Demote(j *Job) {
	k := fetch.Imminent
	if j.Class == fetch.Yielding {
		k = fetch.Deferred // the job must not gain priority by losing its reader
	}
	s.Requeue(j, k)
}

// Surplus returns the job to cancel if the queue of class k is too long, or else nil.
func (s *Scheduler) Surplus(k fetch.Class, readers int) *Job {
	if k.IsBackground() && s.queues[k].Len() > backgroundQueue*max(s.Concurrency, readers) {
		return s.front(k)
	}
	return nil
}

// front returns the first queued job of class k, or nil.
func (s *Scheduler) front(k fetch.Class) *Job {
	if elem := s.queues[k].Front(); elem != nil {
		return elem.Value.(*Job)
	}
	return nil
}

// Queued returns a copy of the queue of class k.
func (s *Scheduler) Queued(k fetch.Class) (jobs []*Job) {
	for elem := s.queues[k].Front(); elem != nil; elem = elem.Next() {
		jobs = append(jobs, elem.Value.(*Job))
	}
	return jobs
}

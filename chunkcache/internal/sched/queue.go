package chunkcache

// backgroundQueue times the concurrency, or times the number of readers, is the number of jobs of
// each background class that may be queued.
const backgroundQueue = 8

// enqueue adds j to the queue of its class.
func (s *scheduler) enqueue(j *job) {
	queue := &s.queues[j.class]
	beginsRound := j.class == sending && queue.Len() == 0 && s.sendWindow.bytes == 0
	if beginsRound {
		s.sendWindow.started = 0
	}

	j.elem = queue.PushBack(j)
	if j.class != ahead {
		return
	}
	for before := j.elem.Prev(); before != nil && before.Value.(*job).due > j.due; before = j.elem.Prev() {
		queue.MoveBefore(j.elem, before)
	}
}

// dequeue removes j from its queue, if it is in one.
func (s *scheduler) dequeue(j *job) {
	if j.elem != nil {
		s.queues[j.class].Remove(j.elem)
		j.elem = nil
	}
}

// requeue moves a queued job to the end of another queue.
func (s *scheduler) requeue(j *job, k class) {
	s.dequeue(j)
	j.class = k
	s.enqueue(j)
}

// promote gives a queued job the class k of a reader that waits for it. It returns false if an
// equally urgent reader already waits.
func (s *scheduler) promote(j *job, k class) bool {
	if !j.class.isBackground() && j.class <= k {
		return false
	}
	if j.class == sending && k != lookup { // a lookup does not show that the broker is sending
		s.overtakeSendWindow(j)
	}
	s.requeue(j, k)
	return true
}

// demote makes a queued job, whose readers have all left, a background job.
func (s *scheduler) demote(j *job) {
	k := imminent
	if j.class == yielding {
		k = deferred // the job must not gain priority by losing its reader
	}
	s.requeue(j, k)
}

// surplus returns the job to cancel if the queue of class k is too long, or else nil.
func (s *scheduler) surplus(k class, readers int) *job {
	if k.isBackground() && s.queues[k].Len() > backgroundQueue*max(s.concurrency, readers) {
		return s.front(k)
	}
	return nil
}

// front returns the first queued job of class k, or nil.
func (s *scheduler) front(k class) *job {
	if elem := s.queues[k].Front(); elem != nil {
		return elem.Value.(*job)
	}
	return nil
}

// queued returns a copy of the queue of class k.
func (s *scheduler) queued(k class) (jobs []*job) {
	for elem := s.queues[k].Front(); elem != nil; elem = elem.Next() {
		jobs = append(jobs, elem.Value.(*job))
	}
	return jobs
}

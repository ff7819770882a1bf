package chunkcache

// firstResponse is the number of predicted sends in the first response of a fetch round. With Kafka's
// default fetch sizes a response has 50 partitions, and the first of them is not predicted.
const firstResponse = 49

// sendWindow limits the loads of class sending. Such a load occupies the window from its start until
// it is written. It lingers until sendTime after the broker's first read, or for sendLingerTime, so
// the downloads stay just ahead of the broker. Without the window, the partitions that do not fit
// into the current response would delay those that do. It is guarded by Cache.mu.
type sendWindow struct {
	bytes   int64
	started int     // loads since the window and its queue were last empty
	barrier *extent // the last load of the first response, while it is in the window
}

// fits reports whether e may start in a window of limit bytes.
func (w *sendWindow) fits(e *extent, limit int64) bool {
	return w.bytes == 0 || w.barrier == nil && w.bytes+e.length() <= limit
}

// enter adds a load that starts.
func (w *sendWindow) enter(e *extent) {
	w.bytes += e.length()
	if w.started++; w.started == firstResponse {
		w.barrier = e
	}
}

// leaveSendWindow makes e's part of the send window available to the next loads.
func (c *Cache) leaveSendWindow(e *extent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := &c.sendWindow
	w.bytes -= e.length()
	if w.barrier == e {
		w.barrier = nil
	}
	if w.bytes == 0 && c.queues[sending].Len() == 0 {
		w.started = 0
	}
	c.dispatch()
}

// overtakeSendWindow is called when a broker needs e, a load of class sending that has not started.
// The window is then occupied by data that is not being sent, such as that of another consumer. The
// broker will need the loads behind e next, so half a window of them start outside the window. The
// caller holds c.mu.
func (c *Cache) overtakeSendWindow(e *extent) {
	left := c.lingerLimit() / 2
	for left > 0 && e.load.elem.Next() != nil {
		next := e.load.elem.Next().Value.(*extent)
		left -= next.length()
		c.requeue(next, predicted)
	}
}

package chunkcache

// firstResponse is the largest number of predicted sends in the first response of a fetch round, with
// Kafka's default fetch sizes. Such a response has 50 partitions, and the first is never predicted.
const firstResponse = 49

// maxSendWindow is about the size in bytes of such a response.
const maxSendWindow = 48 << 20

// sendWindowLimit returns the size of the send window. The caller holds c.mu.
func (c *Cache) sendWindowLimit() int64 { return min(maxSendWindow, c.memoryBudget.forSends()) }

// sendWindow limits the loads of class sending. Such a load occupies the window from its start until
// it stops lingering, which is sendTime after the broker's first read, or after sendLingerTime, so
// the downloads stay just ahead of the broker. Without the window, the partitions that do not fit
// into the current response would delay those that do. It is guarded by Cache.mu.
type sendWindow struct {
	bytes   int64
	started int // loads of the current fetch round
}

// fits reports whether e may start in a window of limit bytes. The load that follows the first
// response waits until the window is a third as full, that is, until that response is almost sent.
func (w *sendWindow) fits(e *extent, limit int64) bool {
	if w.started == firstResponse {
		limit /= 3
	}
	return w.bytes == 0 || w.bytes+e.length() <= limit
}

// enter adds a load that starts.
func (w *sendWindow) enter(e *extent) {
	w.bytes += e.length()
	w.started++
	e.load.inSendWindow = true
}

// leave makes l's part of the window available to the next loads, if it has one.
func (w *sendWindow) leave(l *load) {
	if l.inSendWindow {
		w.bytes -= l.length()
		l.inSendWindow = false
	}
}

// addSend queues a load of class sending. A fetch round begins with such a load if no other is queued
// or in the window. The caller holds c.mu.
func (c *Cache) addSend(obj *object, l *load) {
	if c.sendWindow.bytes == 0 && c.queues[sending].Len() == 0 {
		c.sendWindow.started = 0
	}
	c.addBackground(obj, l)
}

// overtakeSendWindow is called when a broker needs e, a load of class sending that has not started.
// The window is then occupied by data that is not being sent, such as that of another consumer. The
// broker will need the loads behind e next, so half a window of them start outside the window. The
// caller holds c.mu.
func (c *Cache) overtakeSendWindow(e *extent) {
	left := c.sendWindowLimit() / 2
	for left > 0 && e.load.elem.Next() != nil {
		next := e.load.elem.Next().Value.(*extent)
		left -= next.length()
		c.requeue(next, predicted)
	}
}

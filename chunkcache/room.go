package chunkcache

import (
	"container/list"
	"context"
)

// room shares the memory of Options.Buffers among the running fetches. A fetch takes its memory only when the store has begun to
// answer: so more can be requested at once than there is memory, which hides the store's latency. Fetches with a waiting reader
// go first, and background ones may use three quarters at most. A fetch that is larger than its limit runs when no other of its
// kind has memory. Guarded by Cache.mu.
type room struct {
	limit            int64        // Options.Buffers
	used, background int64        // bytes; background is the part of background fetches
	queues           [2]list.List // of *load that wait for memory: those with a waiting reader, and background ones
}

// inFlight is how many bytes may be requested from the store at once.
func (r *room) inFlight() int64 { return 2 * r.limit }

// fits reports whether l may have its memory now.
func (r *room) fits(l *load) bool {
	n := l.end - l.start
	if l.wanted() {
		return r.used == 0 || r.used+n <= r.limit
	}
	most := r.limit * 3 / 4
	return r.queues[0].Len() == 0 && (r.used+n <= r.limit && r.background+n <= most || r.background == 0 && n > most)
}

func (r *room) take(l *load) {
	l.hasRoom = true
	r.used += l.end - l.start
	if l.background {
		r.background += l.end - l.start
	}
}

// leave gives back the memory of l, if it has any.
func (r *room) leave(l *load) {
	if l.hasRoom {
		l.hasRoom = false
		r.used -= l.end - l.start
		if l.background {
			r.background -= l.end - l.start
		}
	}
	r.admit()
}

// admit gives memory to the waiting loads, as far as it suffices. Those with a waiting reader go first.
func (r *room) admit() {
	for k := range r.queues {
		for q := &r.queues[k]; q.Len() > 0; {
			next := q.Front().Value.(*load)
			if !r.fits(next) {
				break
			}
			r.unlist(next)
			r.take(next)
			close(next.granted)
		}
	}
}

func (r *room) unlist(l *load) {
	for k := range r.queues {
		r.queues[k].Remove(l.inRoomQueue) // does nothing on the other list
	}
	l.inRoomQueue = nil
}

// readerWaits gives a load the priority of one with a waiting reader, whether it waits for memory already or not.
func (r *room) readerWaits(l *load) {
	if l.wanted() {
		return
	}
	l.nowWanted = true
	if l.inRoomQueue != nil {
		r.unlist(l)
		l.inRoomQueue = r.queues[0].PushBack(l)
		r.admit()
	}
}

// makeRoom waits until l may have its memory, and allocates the buffer.
func (c *Cache) makeRoom(ctx context.Context, l *load) error {
	c.mu.Lock()
	if queue := &c.room.queues[l.queue()]; queue.Len() == 0 && c.room.fits(l) {
		c.room.take(l)
		c.mu.Unlock()
	} else {
		l.granted = make(chan struct{})
		l.inRoomQueue = queue.PushBack(l)
		c.mu.Unlock()
		select {
		case <-l.granted:
		case <-ctx.Done():
			c.mu.Lock()
			defer c.mu.Unlock()
			if l.inRoomQueue != nil {
				c.room.unlist(l)
			}
			return context.Cause(ctx)
		}
	}
	l.memory = c.buffers.get(int(l.start%blockSize + l.end - l.start))
	l.buf = l.memory[l.start%blockSize:]
	return nil
}

// wanted reports whether a reader waits for l, or has waited.
func (l *load) wanted() bool { return !l.background || l.nowWanted }

// queue returns the index of l's queue in room.queues.
func (l *load) queue() int {
	if l.wanted() {
		return 0
	}
	return 1
}

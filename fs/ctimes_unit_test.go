package fs

import (
	"os"
	"testing"
)

// A ctime is pending until it comes from the same thread for the same file, or the thread has ended.
func TestPendingCtimes(t *testing.T) {
	p := newPendingCtimes()
	alive, lost := uint32(os.Getpid()), make(chan struct{}, 16)
	quit, ended := make(chan struct{}), make(chan struct{})
	p.expect(alive, 1)
	const dead = 1<<31 - 2
	p.expect(dead, 2)
	p.received(dead, 2)
	p.expect(dead-1, 3)
	p.received(dead-1, 4) // the file that was replaced
	go func() {
		defer close(ended)
		p.watch(quit, func() { lost <- struct{}{} })
	}()
	<-lost
	p.mu.Lock()
	if len(p.byThread) != 1 || p.byThread[alive].node != 1 {
		t.Errorf("left are %v", p.byThread)
	}
	p.mu.Unlock()
	p.received(alive, 1)
	if p.waiting() || len(lost) > 0 {
		t.Errorf("pending %v, lost %d", p.waiting(), len(lost))
	}
	close(quit)
	<-ended
}

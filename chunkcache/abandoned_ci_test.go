//go:build ci

package chunkcache

import (
	"fmt"
	"testing"
)

// Abandoned fetches continue for a reader that retries, but only a few stay queued, and waiting
// readers go first.
func TestAbandoned(t *testing.T) {
	runInBubble(t, "abandoned fetches do not accumulate", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Concurrency = 2 })
		over := outage(f)
		for i := range 200 {
			o, _ := f.store.object(fmt.Sprint("k", i), 100<<10, 3000)
			f.abandonRead(o, 50<<10, 1000)
		}
		if n := f.queued(); n > backgroundQueue*2 {
			t.Errorf("%d abandoned fetches are queued", n)
		}
		over()
		f.consistent()
	})
	runInBubble(t, "a reader comes before them", readerComesFirst)
	runInBubble(t, "what one reader wants in several pieces goes with it", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Concurrency, o.ChunkSize = 1, 64<<10 })
		over := outage(f)
		first, _ := f.store.object("first", 100<<10, 3000)
		f.abandonRead(first, 0, 1000) // has the only slot
		for i := range 50 {
			o, _ := f.store.object(fmt.Sprint("k", i), 1<<20, 3000)
			f.abandonRead(o, 0, 400<<10)
		}
		if n := f.queued(); n > backgroundQueue {
			t.Errorf("%d abandoned fetches are queued", n)
		}
		over()
		f.consistent()
	})
	runInBubble(t, "the fetch continues for a reader that returns", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Concurrency = 2 })
		over := outage(f)
		for i := range 4 {
			o, _ := f.store.object(fmt.Sprint("k", i), 100<<10, 3000)
			f.abandonRead(o, 0, 1000)
		}
		over()
		f.waitForBackground()
		gets := f.store.reset()
		o, data := f.store.object("k3", 100<<10, 3000)
		f.read(o, data, 0, 1000)
		if more := f.store.reset(); len(more) > 0 {
			t.Errorf("%v again after %v", more, gets)
		}
	})
}

package chunkcache

import (
	"context"
	"errors"
	"testing"
)

// While the index of an object with batch checksums cannot be loaded, reads fail.
func TestNoReadWithoutIndex(t *testing.T) { bubble(t, testNoReadWithoutIndex) }

func testNoReadWithoutIndex(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("k", 1<<20, 3000)
	broken, unavailable := o, errors.New("unavailable")
	broken.Index = func(context.Context) ([]int64, error) { return nil, unavailable }
	if err := f.tryRead(broken, data, 500_000, 100); !errors.Is(err, unavailable) {
		t.Errorf("got %v, want the error of the index", err)
	}
	f.read(o, data, 500_000, 100)
}

// Files that were cached without verification are used if they are intact, and replaced otherwise.
func TestUnverifiedFiles(t *testing.T) {
	for what, flips := range map[string]int{"intact": 0, "damaged": 1} {
		runInBubble(t, what, func(t *testing.T) {
			f := newFixture(t, nil)
			o, data := f.store.object("k", 100<<10, 3000)
			unchecked := o
			unchecked.Check = nil
			f.store.mangle = flip(flips, 20_000)
			if err := f.ReadAt(t.Context(), unchecked, make([]byte, o.Size), 0); err != nil {
				t.Fatal(err)
			}
			f.waitForBackground()
			f.restart()
			f.store.reset()
			f.read(o, data, 0, o.Size)
			f.waitForBackground()
			if gets := f.store.reset(); (len(gets) > 0) != (flips > 0) {
				t.Errorf("GETs: %v", gets)
			}
		})
	}
}

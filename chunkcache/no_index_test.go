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

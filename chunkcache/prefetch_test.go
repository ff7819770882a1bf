package chunkcache

import (
	"context"
	"errors"
	"testing"
)

// After a prefetch of several chunks, reads of the range do not wait for the store.
func TestPrefetch(t *testing.T) { bubble(t, testPrefetch) }

func testPrefetch(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.ReadaheadMax = 0 })
	o, data := f.store.object("a", 4<<20, 3000)
	const off, n = 100_000, 2 << 20
	if err := f.Prefetch(t.Context(), o, off, n); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, n)
	if !f.TryReadAt(o, got, off) || string(got) != string(data[off:off+n]) {
		t.Error("the range is not there")
	}
	f.waitForBackground()
	if g, ok := twice(f.store.reset()); ok {
		t.Errorf("%v was fetched twice", g)
	}
	if err := f.Prefetch(t.Context(), o, off, o.Size); !errors.Is(err, ErrRange) {
		t.Errorf("beyond the end: %v", err)
	}
}

// A prefetch ends with its context, and its fetch continues.
func TestPrefetchGivesUp(t *testing.T) { bubble(t, testPrefetchGivesUp) }

func testPrefetchGivesUp(t *testing.T) {
	f := newFixture(t, nil)
	o, _ := f.store.object("a", 1<<20, 3000)
	ctx, cancel := context.WithCancel(t.Context())
	respond := make(chan struct{})
	f.store.before = func(context.Context, get) error {
		cancel()
		<-respond
		return nil
	}
	if err := f.Prefetch(ctx, o, 0, 100_000); !errors.Is(err, context.Canceled) {
		t.Errorf("while the store hangs: %v", err)
	}
	close(respond)
	f.waitForBackground()
	if !f.TryReadAt(o, make([]byte, 100_000), 0) {
		t.Error("the fetch has not continued")
	}
}

// The reader of a target that is not exact may read anywhere after it, so a cached header at the target
// itself does not replace the prefetch.
func TestTargetAfterACachedHeader(t *testing.T) { bubble(t, testTargetAfterACachedHeader) }

func testTargetAfterACachedHeader(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch = 4<<20, 1<<20 })
	o, _ := f.store.object("a", 4<<20, 3000)
	for _, exact := range []bool{true, false} {
		f.PrefetchHeaders(func() []PrefetchTarget { return []PrefetchTarget{{Object: o, Exact: exact}} })
		f.waitForBackground()
	}
	if !f.TryReadAt(o, make([]byte, 4096), 512<<10) {
		t.Error("the data after the header was not prefetched")
	}
}

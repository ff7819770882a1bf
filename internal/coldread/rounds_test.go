package coldread

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

// partitionDir returns the directory of the partition with the number n.
func partitionDir(n int) linux.Handle { return linux.Handle{Bytes: fmt.Sprint(n)} }

// TestFetchRound checks that targets in other partitions are prefetched only for a broker's thread that
// has reached a second partition of the topic, a few for each partition, and each target once.
func TestFetchRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got, lookups, partition int
		exact := false
		p := newPolicy(t, layout.Kafka, func(o *Options) {
			o.Cache = &fakeCache{fetch: func(context.Context, chunkcache.Object) error { return nil }}
			o.PrefetchTargets = func(find func() []chunkcache.PrefetchTarget) { got += len(find()) }
		})
		ctx := nameThread(t, "request-handler")
		read := func(ctx context.Context, topic string, size int) int {
			t.Helper()
			before := got
			r := Request{Segment: new(Segment), Object: chunkcache.Object{Label: topic}, Buf: make([]byte, size)}
			partition++
			r.Partition = partitionDir(partition)
			r.IsOldest = func(int64) bool { return exact }
			r.Predict = func(int64) []chunkcache.PrefetchTarget {
				lookups++
				targets := make([]chunkcache.PrefetchTarget, 3*targetsPerPartition+1)
				if exact {
					targets = make([]chunkcache.PrefetchTarget, 3*maxTargets)
					targets[0].Exact = true
				}
				return targets
			}
			if err := p.Read(ctx, r); err != nil {
				t.Fatal(err)
			}
			return got - before
		}
		want := func(what string, got, want int) {
			t.Helper()
			if got != want {
				t.Errorf("%s: %d places, want %d", what, got, want)
			}
		}
		want("no broker", read(ctx, "a", 4096)+read(ctx, "a", 4096), 0)
		p.Opened(Caller(ctx), Opening{Segment: new(Segment), Created: true})
		want("the first partition", read(ctx, "a", 4096), 0)
		want("another topic", read(ctx, "b", 4096), 0)
		want("no header", read(ctx, "b", 64<<10), 0)
		want("the second partition", read(ctx, "b", 4096), 2*targetsPerPartition)
		want("the third", read(ctx, "b", 4096), targetsPerPartition)
		want("the fourth", read(ctx, "b", 4096), 1)
		want("the fifth", read(ctx, "b", 4096), 0)
		if lookups != 1 {
			t.Errorf("the targets were searched %d times", lookups)
		}

		partition -= 2
		want("the first partition of the next request", read(ctx, "b", 4096), 0)
		want("its second", read(ctx, "b", 4096), 2*targetsPerPartition)

		exact = true
		want("the first of exact ones", read(ctx, "c", 4096), 0)
		want("the second", read(ctx, "c", 4096), maxTargets)
		want("the third", read(ctx, "c", 4096), maxTargets)
		for range maxTargets - 4 {
			want("a later one", read(ctx, "c", 4096), 0)
		}
		want("as many partitions as the limit", read(ctx, "c", 4096), maxTargets)
		p.rounds.byThread[Caller(ctx)].at = time.Now().Add(-2 * roundTimeout)
		want("after a pause", read(ctx, "c", 4096), 0)
	})
}

// Only a client's lookup of the oldest record looks for targets at its first partition.
func TestPrefetchAtFirstPartition(t *testing.T) {
	for name, c := range map[string]struct {
		thread string
		oldest bool
		want   int
	}{
		"the oldest record":     {"data-plane-kafk", true, maxTargets},
		"a later segment":       {"data-plane-kafk", false, 0},
		"the broker's own read": {"kafka-log-clean", true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k, got := newFakeKafka(t, since45), 0
				ctx := nameThread(t, c.thread)
				k.cache.fetch = after(time.Millisecond)
				k.opt.PrefetchTargets = func(find func() []chunkcache.PrefetchTarget) { got += len(find()) }
				k.set(Caller(ctx), pread(shortHeader))
				r := Request{Segment: k.segment, Object: chunkcache.Object{Size: 1 << 30}, Buf: make([]byte, shortHeader)}
				r.IsOldest = func(int64) bool { return c.oldest }
				r.Predict = func(int64) []chunkcache.PrefetchTarget {
					return slices.Repeat([]chunkcache.PrefetchTarget{{Exact: true}}, 2*maxTargets)
				}
				if err := k.Read(ctx, r); err != nil || got != c.want {
					t.Errorf("%d targets, %v; want %d", got, err, c.want)
				}
				r.Segment, r.IsOldest, got = new(Segment), func(int64) bool { return false }, 0
				r.Partition = partitionDir(1)
				r.Predict = func(int64) []chunkcache.PrefetchTarget { return make([]chunkcache.PrefetchTarget, 1) }
				if err := k.Read(ctx, r); err != nil || got != 1 {
					t.Errorf("the next partition: %d targets, %v; want its own", got, err)
				}
			})
		})
	}
}

package chunkcache

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// sendRound is a fetch round over partitions of one object each.
type sendRound struct {
	*fixture
	targets []PrefetchTarget
	data    [][]byte
}

// newSendRound returns a round whose batch headers are prefetched. A send fetches a whole object.
func newSendRound(t *testing.T, partitions, size int) sendRound {
	t.Helper()
	r := sendRound{fixture: newFixture(t, func(o *Options) {
		o.ChunkSize, o.FirstFetch, o.FirstAnswer, o.Size, o.Concurrency = int64(size), int64(size), 1<<20, 1<<30, 64
		o.Buffers = 512 * mib // the cache is not wide
	})}
	r.policy.LingerTime = scan.LingerTime
	for n := range partitions {
		o, data := r.store.object(fmt.Sprint(n), size, 3000)
		r.targets, r.data = append(r.targets, PrefetchTarget{Object: o, Exact: true}), append(r.data, data)
	}
	r.prefetchHeaders()
	return r
}

func (r sendRound) prefetchHeaders() {
	r.PrefetchHeaders(func() []PrefetchTarget { return r.targets })
	r.wantGets(len(r.targets))
	r.waitForBackground()
	r.store.reset()
}

// readEach reads the first n bytes of the partitions [from, to).
func (r sendRound) readEach(from, to int, n int64) {
	for i := from; i < to; i++ {
		r.read(r.targets[i].Object, r.data[i], 0, n)
	}
}

// wantFetched checks that exactly the partitions [from, to) were fetched since its last call.
func (r sendRound) wantFetched(when string, from, to int) {
	r.t.Helper()
	synctest.Wait()
	var got, want []string
	for _, g := range r.store.reset() {
		got = append(got, g.key)
	}
	for _, target := range r.targets[from:to] {
		want = append(want, target.Object.Key)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		r.t.Fatalf("%s: fetched the partitions %v, want %v", when, got, want)
	}
}

func testSendWindow(t *testing.T) {
	const partitions, window, other = 24, 12, 16
	r := newSendRound(t, partitions, 4<<20)
	r.readEach(0, partitions, 4096)
	r.wantFetched("after the lookups", 0, window)
	r.readEach(0, 1, 1<<20)
	r.wantFetched("during the first send", 0, 0)
	time.Sleep(sendTime)
	r.wantFetched("after the first send", window, window+1)
	r.readEach(other, other+1, 1<<20)
	r.wantFetched("after another consumer's first send", other, other+1+7)
	time.Sleep(sendLingerTime)
	r.wantFetched("without further sends", window+1, other)
	r.readEach(0, partitions, 3<<20)
	r.wantFetched("after all sends", 0, 0)
}

// In each round, the partitions beyond the first response are fetched only when that response is
// almost sent.
func TestSendWindowEndsWithResponse(t *testing.T) { bubble(t, testSendWindowEndsWithResponse) }

func testSendWindowEndsWithResponse(t *testing.T) {
	const partitions, half, almost = firstResponse + 3, firstResponse / 2, firstResponse - 8
	r := newSendRound(t, partitions, 1<<20)
	for range 2 {
		r.readEach(0, partitions, 4096)
		r.wantFetched("after the lookups", 0, firstResponse)
		r.readEach(0, half, 256<<10)
		time.Sleep(sendTime)
		r.wantFetched("after half of the sends", 0, 0)
		r.readEach(half, almost, 256<<10)
		time.Sleep(sendTime)
		r.wantFetched("before the last sends", firstResponse, partitions)
		time.Sleep(sendLingerTime)
		for _, target := range r.targets {
			r.Drop(target.Object.Key)
		}
		r.waitForBackground()
		r.prefetchHeaders()
	}
}

package readahead

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	mib = 1 << 20
	// These describe the store for which the blocks are smallest, compared with its speed.
	latency    = 30 * time.Millisecond
	perRequest = 80 * mib
)

// object responds on the fake clock, and counts the requests.
type object struct {
	budget  *Budget
	content []byte // nil if the bytes do not matter
	breakAt int64  // the offset at which a response fails; 0 for none
	link    int    // bytes per second that the responses share; 0 for no limit

	mu                       sync.Mutex
	requests, inFlight, most int
}

func withObject(t *testing.T, budget int64, test func(*testing.T, *object)) {
	synctest.Test(t, func(t *testing.T) {
		b := &Budget{size: budget}
		o := &object{budget: b}
		test(t, o)
		if b.used != 0 || b.streams != 0 || o.inFlight != 0 {
			t.Errorf("%d bytes, %d streams and %d requests remain", b.used, b.streams, o.inFlight)
		}
	})
}

func (o *object) count(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.requests += max(n, 0)
	o.inFlight += n
	o.most = max(o.most, o.inFlight)
}

func (o *object) get(ctx context.Context, off, n int64) (io.ReadCloser, error) {
	o.count(1)
	time.Sleep(latency - time.Duration(off/blockSize%3)) // later responses overtake earlier ones
	return &response{ctx, o, off, off + n}, nil
}

type response struct {
	ctx context.Context
	*object
	off, end int64
}

func (r *response) Read(p []byte) (n int, err error) {
	if r.off == r.end {
		return 0, io.EOF
	}
	end := min(r.end, r.off+int64(len(p)))
	if r.off < r.breakAt && r.breakAt < end {
		end = r.breakAt
		err = objstore.ErrShort
	}
	n = int(end - r.off)
	time.Sleep(time.Duration(n) * time.Second / perRequest)
	if r.link > 0 {
		r.mu.Lock()
		share := r.link / r.inFlight
		r.mu.Unlock()
		time.Sleep(time.Duration(n) * time.Second / time.Duration(share))
	}
	if r.content != nil {
		copy(p, r.content[r.off:end])
	}
	r.off = end
	return n, errors.Join(err, r.ctx.Err())
}

func (r *response) Close() error {
	r.count(-1)
	return nil
}

func (o *object) open(t *testing.T, off, n int64) io.ReadCloser {
	r, err := Open(t.Context(), o.budget, o.get, off, n)
	if err != nil {
		t.Error(err)
		return io.NopCloser(iotest.ErrReader(err))
	}
	return r
}

// consume reads a range, and pauses after each MiB.
func (o *object) consume(t *testing.T, size int64, pause time.Duration) {
	r := o.open(t, 0, size)
	defer r.Close()
	buf := make([]byte, mib)
	for range size / mib {
		if _, err := io.ReadFull(r, buf); err != nil {
			t.Error(err)
		}
		time.Sleep(pause)
	}
}

func TestBytesAndErrorsComeInOrder(t *testing.T) {
	content := make([]byte, 7*blockSize+5)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	const off = 3
	for _, budget := range []int64{0, minWindow * blockSize, 32 * mib} {
		for _, breakAt := range []int64{0, 100, 5*blockSize + 100} {
			withObject(t, budget, func(t *testing.T, o *object) {
				o.content = content
				o.breakAt = breakAt
				want, wantErr := content[off:], error(nil)
				if breakAt > 0 {
					want, wantErr = content[off:breakAt], objstore.ErrShort
				}
				r := o.open(t, off, int64(len(content))-off)
				defer r.Close()
				if got, err := io.ReadAll(r); !bytes.Equal(got, want) || !errors.Is(err, wantErr) {
					t.Errorf("budget %d, break at %d: %d bytes, %v", budget, breakAt, len(got), err)
				}
			})
		}
	}
}

// The rates are multiples of one connection's, on the fake clock.
func TestRequestsInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		budget, streams, size int64
		pause                 time.Duration
		most                  int
		rate                  float64
	}{
		"one segment":    {budget: 32 * mib, streams: 1, size: 1024 * mib, most: 16, rate: 6.5},
		"two segments":   {budget: 32 * mib, streams: 2, size: 256 * mib, most: 16, rate: 6},
		"eight segments": {budget: 32 * mib, streams: 8, size: 64 * mib, most: 16 + 8, rate: 6},
		"small budget":   {budget: 10 * mib, streams: 1, size: 64 * mib, most: 5, rate: 1.8},
		"tiny budget":    {budget: 4 * mib, streams: 1, size: 1024 * mib, most: 1, rate: 0.95},
		"slow consumer":  {budget: 32 * mib, streams: 1, size: 64 * mib, pause: time.Second, most: 1 + minWindow},
		"short range":    {budget: 32 * mib, streams: 1, size: blockSize, most: 1},
	} {
		withObject(t, c.budget, func(t *testing.T, o *object) {
			began := time.Now()
			var wg sync.WaitGroup
			for range c.streams {
				wg.Go(func() { o.consume(t, c.size, c.pause) })
			}
			wg.Wait()
			rate := float64(c.streams*c.size) / time.Since(began).Seconds() / perRequest
			t.Logf("%s: rate %.2f, %d requests, %d in flight", name, rate, o.requests, o.most)
			if o.most > c.most || rate < c.rate {
				t.Errorf("%s: want a rate of %.2f with at most %d requests in flight", name, c.rate, c.most)
			}
		})
	}
}

// A consumer that waits for a narrow link does not get the whole window.
func TestNarrowLink(t *testing.T) {
	withObject(t, 64*mib, func(t *testing.T, o *object) {
		o.link = 4 * mib
		o.consume(t, 256*mib, 0)
		if o.most > maxWindow/2 {
			t.Errorf("%d requests were in flight", o.most)
		}
	})
}

func TestCloseEndsTheRequests(t *testing.T) {
	withObject(t, 32*mib, func(t *testing.T, o *object) {
		r := o.open(t, 0, 1024*mib)
		if err := errors.Join(r.Close(), r.Close()); err != nil {
			t.Error(err)
		}
		if n, err := r.Read(make([]byte, 1)); n > 0 || err == nil || err == io.EOF {
			t.Errorf("a read after Close returns %d, %v", n, err)
		}
	})
}

package hedge

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

const usual = 30 * time.Millisecond

// response is how a fakeStore answers one GET.
type response struct {
	after   time.Duration
	err     error
	ignores bool // the response arrives even if the request was canceled
}

// fakeStore answers with the scripted responses, and then with those of next.
type fakeStore struct {
	objstore.Store
	next       func() response
	overloaded atomic.Bool

	mu         sync.Mutex
	script     []response
	gets, open int
}

func (s *fakeStore) GetRange(ctx context.Context, key string, _, _ int64) (io.ReadCloser, error) {
	s.mu.Lock()
	s.gets++
	r := s.next()
	if len(s.script) > 0 {
		r, s.script = s.script[0], s.script[1:]
	}
	s.mu.Unlock()
	canceled := ctx.Done()
	if r.ignores {
		canceled = nil
	}
	select {
	case <-time.After(r.after):
	case <-canceled:
		return nil, ctx.Err()
	}
	if r.err != nil {
		return nil, r.err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open++
	return &fakeBody{strings.NewReader(key), ctx, s}, nil
}

// fakeBody fails once its request is canceled, as the body of an HTTP response does.
type fakeBody struct {
	r   io.Reader
	ctx context.Context
	s   *fakeStore
}

func (b *fakeBody) Read(p []byte) (int, error) {
	if err := b.ctx.Err(); err != nil {
		return 0, err
	}
	return b.r.Read(p)
}

func (b *fakeBody) Close() error {
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	b.s.open--
	return nil
}

// get returns the duration and the error of one GET, and checks its bytes.
func get(t *testing.T, s objstore.Store) (time.Duration, error) {
	t.Helper()
	began := time.Now()
	r, err := s.GetRange(t.Context(), "key", 0, 3)
	if err != nil {
		return time.Since(began), err
	}
	defer r.Close()
	if b, err := io.ReadAll(r); err != nil || string(b) != "key" {
		t.Fatalf("read %q, %v", b, err)
	}
	return time.Since(began), nil
}

// trained returns a store that has seen enough GETs of the usual latency to repeat late ones.
func trained(t *testing.T) (objstore.Store, *fakeStore) {
	fake := &fakeStore{next: func() response { return response{after: usual} }}
	s := Wrap(fake, fake.overloaded.Load)
	for range samples {
		_, _ = get(t, s)
	}
	if fake.gets != samples {
		t.Fatalf("%d requests for %d punctual GETs", fake.gets, samples)
	}
	fake.gets = 0
	return s, fake
}

func TestOutcomes(t *testing.T) {
	const late = usual + usual/4
	failure := errors.New("failure")
	for name, c := range map[string]struct {
		script []response
		took   time.Duration
		gets   int
		err    error
	}{
		"the second request wins":         {[]response{{after: time.Hour}}, late + usual, 2, nil},
		"the first request still wins":    {[]response{{after: 2 * usual}}, 2 * usual, 2, nil},
		"both respond at once":            {[]response{{after: late + usual, ignores: true}, {after: usual, ignores: true}}, late + usual, 2, nil},
		"the second request fails":        {[]response{{after: time.Second}, {err: failure}}, time.Second, 2, nil},
		"the first request fails late":    {[]response{{after: time.Second, err: failure}, {after: time.Hour}}, time.Second, 2, failure},
		"the first request fails in time": {[]response{{after: usual, err: failure}}, usual, 1, failure},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, fake := trained(t)
				fake.script = c.script
				took, err := get(t, s)
				if took != c.took || !errors.Is(err, c.err) || fake.gets != c.gets || fake.open != 0 {
					t.Errorf("%v, %v, %d requests, %d open bodies; want %v, %v, %d, 0", took, err, fake.gets, fake.open, c.took, c.err, c.gets)
				}
			})
		})
	}
}

// On a store with a long tail, second requests remove the tail for few additional GETs.
func TestLongTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		fake := &fakeStore{next: func() response {
			if random.IntN(100) == 0 {
				return response{after: 20 * usual}
			}
			return response{after: time.Duration(float64(usual) * math.Exp(0.2*random.NormFloat64()))}
		}}
		s, took := Wrap(fake, fake.overloaded.Load), make([]time.Duration, 5000)
		for i := range took {
			took[i], _ = get(t, s)
		}
		slices.Sort(took)
		if median, high := took[len(took)/2], took[len(took)*995/1000]; high > 3*median || fake.gets > len(took)*105/100 {
			t.Errorf("median %v, p99.5 %v, %d requests for %d GETs", median, high, fake.gets, len(took))
		}
	})
}

// A store that keeps getting slower makes every GET late. The budget limits the additional load.
func TestBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fake := trained(t)
		latency := 2 * usual
		fake.next = func() response {
			latency += usual
			return response{after: latency}
		}
		const gets = 1000
		for range gets {
			_, _ = get(t, s)
		}
		if extra := fake.gets - gets; extra < gets/cost/2 || extra > gets/cost+burst {
			t.Errorf("%d of %d GETs were repeated", extra, gets)
		}
	})
}

func TestOverloadedStoreGetsNoSecondRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fake := trained(t)
		fake.script = []response{{after: time.Second}}
		fake.overloaded.Store(true)
		if took, err := get(t, s); took != time.Second || err != nil || fake.gets != 1 {
			t.Errorf("%v, %v, %d requests", took, err, fake.gets)
		}
	})
}

// One 503 is repeated at once. The caller sees a store that keeps throttling, or that names a delay.
func TestThrottling(t *testing.T) {
	throttled := response{after: usual, err: objstore.ErrThrottled}
	delayed := response{after: usual, err: objstore.WithRetryAfter(objstore.ErrThrottled, time.Second)}
	for name, c := range map[string]struct {
		script []response
		gets   int
		err    error
	}{
		"once":             {[]response{throttled}, 2, nil},
		"twice":            {[]response{throttled, throttled}, 2, objstore.ErrThrottled},
		"with Retry-After": {[]response{delayed}, 1, objstore.ErrThrottled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, fake := trained(t)
				fake.script = c.script
				if _, err := get(t, s); !errors.Is(err, c.err) || fake.gets != c.gets {
					t.Errorf("%v after %d requests; want %v after %d", err, fake.gets, c.err, c.gets)
				}
			})
		})
	}
}

// GETs that are slightly late do not use up the credit for one that would wait for seconds.
func TestReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fake := trained(t)
		for range burst - 1 {
			fake.script = []response{{after: 2 * usual}}
			_, _ = get(t, s)
		}
		for range 3 {
			fake.script = []response{{after: 3 * time.Second}}
			if took, err := get(t, s); took > 4*usual || err != nil {
				t.Errorf("%v, %v", took, err)
			}
		}
	})
}

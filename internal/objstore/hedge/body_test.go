package hedge

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

const piece = 100 // bytes in each read of a gappyStore's body

// gappyStore serves data in pieces, and waits before each for as long as gap says.
type gappyStore struct {
	objstore.Store
	data       []byte
	gap        func(request int, off int64) time.Duration
	refuse     error // the result of every request but the first
	gets, open int
}

func newGappyStore(gap func(request int, off int64) time.Duration) *gappyStore {
	s := &gappyStore{data: make([]byte, 10*piece), gap: gap}
	_, _ = rand.NewChaCha8([32]byte{}).Read(s.data)
	return s
}

func (s *gappyStore) GetRange(ctx context.Context, _ string, off, n int64) (io.ReadCloser, error) {
	s.gets++
	time.Sleep(usual)
	if s.gets > 1 && s.refuse != nil {
		return nil, s.refuse
	}
	s.open++
	return &gappyBody{ctx: ctx, s: s, request: s.gets, off: off, end: off + n}, nil
}

type gappyBody struct {
	ctx      context.Context
	s        *gappyStore
	request  int
	off, end int64
}

func (b *gappyBody) Read(p []byte) (int, error) {
	if b.off == b.end {
		return 0, io.EOF
	}
	select {
	case <-time.After(b.s.gap(b.request, b.off)):
	case <-b.ctx.Done():
		return 0, b.ctx.Err()
	}
	n := copy(p, b.s.data[b.off:min(b.off+piece, b.end)])
	b.off += int64(n)
	return n, nil
}

func (b *gappyBody) Close() error {
	b.s.open--
	return nil
}

// readAll reads all but the first piece through hedged, and returns the time that it took.
func (s *gappyStore) readAll(t *testing.T, hedged objstore.Store) (time.Duration, error) {
	t.Helper()
	began := time.Now()
	r, err := hedged.GetRange(t.Context(), "key", piece, int64(len(s.data))-piece)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if closeErr := r.Close(); closeErr != nil || s.open != 0 {
		t.Errorf("%d bodies are open after Close: %v", s.open, closeErr)
	}
	if err == nil && !bytes.Equal(got, s.data[piece:]) {
		t.Error("wrong bytes")
	}
	return time.Since(began), err
}

func always() bool { return true }

// A lone GET that stalls is resumed, also without credit. A second stall at the same position is left
// to the store's deadline.
func TestStalledBody(t *testing.T) {
	const stall = 5 * time.Second
	for name, c := range map[string]struct {
		stalls int // the number of requests that stall
		refuse error
		took   time.Duration
	}{
		"once":                  {stalls: 1, took: 2*usual + firstTimeout},
		"in every request":      {stalls: 100, took: 2*usual + firstTimeout + stall},
		"the replacement fails": {stalls: 1, refuse: objstore.ErrTransient, took: 2*usual + firstTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newGappyStore(func(request int, off int64) time.Duration {
					if request <= c.stalls && off == 5*piece {
						return stall
					}
					return 0
				})
				s.refuse = c.refuse
				took, err := s.readAll(t, Wrap(s, always))
				if took != c.took || !errors.Is(err, c.refuse) || s.gets != 2 {
					t.Errorf("%v, %v, %d requests; want %v, %v, 2", took, err, s.gets, c.took, c.refuse)
				}
			})
		})
	}
}

// Gaps that every body has, as on a crowded link, soon stop counting as stalls.
func TestCrowdedLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGappyStore(func(int, int64) time.Duration { return time.Second })
		hedged := Wrap(s, always)
		for i := range 2 * updateEvery {
			want := 3
			if i == 0 { // one more request finds that the link is thin
				want++
			}
			if i >= updateEvery {
				want = 1
			}
			s.gets = 0
			if _, err := s.readAll(t, hedged); err != nil || s.gets != want {
				t.Fatalf("body %d: %d requests, want %d; %v", i, s.gets, want, err)
			}
		}
	})
}

func TestSlowConsumerIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGappyStore(func(int, int64) time.Duration { return time.Millisecond })
		r, err := Wrap(s, always).GetRange(t.Context(), "key", 0, 2*piece)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		for range 2 {
			time.Sleep(time.Minute)
			if _, err := io.ReadFull(r, make([]byte, piece)); err != nil || s.gets != 1 {
				t.Fatalf("%d requests, %v", s.gets, err)
			}
		}
	})
}

package sim_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

var content = bytes.Repeat([]byte("weather "), 32<<10)

// out runs a test with a fake clock against a store with the given faults.
func out(t *testing.T, w sim.Faults, test func(t *testing.T, s objstore.Store)) {
	synctest.Test(t, func(t *testing.T) { test(t, sim.WithFaults(sim.New(sim.Options{}), w)) })
}

func put(t *testing.T, s objstore.Store, key string) error {
	return storetest.ErrOf(s.Put(t.Context(), key, objstore.BytesBody(content), objstore.PutOptions{IfAbsent: true}))
}

func read(t *testing.T, s objstore.Store, key string) ([]byte, error) {
	r, err := s.GetRange(t.Context(), key, 0, int64(len(content)))
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r)
	return b, errors.Join(err, r.Close())
}

func names(t *testing.T, s objstore.Store) (keys []string) {
	page, err := s.List(t.Context(), "", "", objstore.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range page.Objects {
		keys = append(keys, o.Key)
	}
	return keys
}

// The zero Faults injects no fault: what is put can be read and listed.
func TestNoFaults(t *testing.T) {
	out(t, sim.Faults{}, func(t *testing.T, s objstore.Store) {
		if err := put(t, s, "k"); err != nil {
			t.Fatal(err)
		}
		if b, err := read(t, s, "k"); err != nil || !bytes.Equal(b, content) {
			t.Errorf("%d bytes, %v", len(b), err)
		}
		if got := names(t, s); !slices.Equal(got, []string{"k"}) {
			t.Errorf("%q", got)
		}
	})
}

// Calls fail with a transient error during an outage, and neither before nor after it.
func TestOutage(t *testing.T) {
	out(t, sim.Faults{Outages: []sim.Outage{{From: time.Second, Until: time.Minute}}}, func(t *testing.T, s objstore.Store) {
		for i, want := range []error{nil, objstore.ErrTransient, nil} {
			if err := put(t, s, fmt.Sprint(i)); !errors.Is(err, want) {
				t.Errorf("%v, want %v", err, want)
			}
			time.Sleep(40 * time.Second)
		}
	})
}

// A call takes its latency plus the time for its bytes, unless its context ends first.
func TestLatency(t *testing.T) {
	out(t, sim.Faults{Latency: 100 * time.Millisecond, BytesPerSecond: int64(len(content))}, func(t *testing.T, s objstore.Store) {
		for _, call := range []func() error{
			func() error { return put(t, s, "k") },
			func() error { _, err := read(t, s, "k"); return err },
		} {
			began := time.Now()
			err := call()
			if took := time.Since(began); err != nil || took < 1050*time.Millisecond || took > 1150*time.Millisecond {
				t.Errorf("%v, %v", took, err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if _, err := s.Head(ctx, "k"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
	})
}

// A PUT whose response is lost fails, although the object was stored.
func TestLostResponse(t *testing.T) {
	out(t, sim.Faults{Lost: 1}, func(t *testing.T, s objstore.Store) {
		if err := put(t, s, "k"); !errors.Is(err, objstore.ErrTransient) {
			t.Errorf("%v", err)
		}
		if _, err := read(t, s, "k"); err != nil {
			t.Errorf("not stored: %v", err)
		}
	})
}

// A truncated body gives its first bytes and an error that retries overcome; a flipped one has one
// wrong byte and no error.
func TestBrokenBodies(t *testing.T) {
	out(t, sim.Faults{Cut: 1}, func(t *testing.T, s objstore.Store) {
		b, err := []byte(nil), put(t, s, "k")
		if err == nil {
			b, err = read(t, s, "k")
		}
		if !errors.Is(err, objstore.ErrTransient) || len(b) >= len(content) || !bytes.HasPrefix(content, b) {
			t.Errorf("%d bytes, %v", len(b), err)
		}
	})
	out(t, sim.Faults{Cut: 0.7, Seed: 3}, func(t *testing.T, s objstore.Store) {
		s = objstore.WithRetry(s, objstore.RetryOptions{})
		b, err := []byte(nil), put(t, s, "k")
		if err == nil {
			b, err = read(t, s, "k")
		}
		if err != nil || !bytes.Equal(b, content) {
			t.Errorf("read on: %d bytes, %v", len(b), err)
		}
	})
	out(t, sim.Faults{Flipped: 1}, func(t *testing.T, s objstore.Store) {
		b, err := []byte(nil), put(t, s, "k")
		if err == nil {
			b, err = read(t, s, "k")
		}
		wrong := 0
		for i := range b {
			if b[i] != content[i] {
				wrong++
			}
		}
		if err != nil || len(b) != len(content) || wrong != 1 {
			t.Errorf("%d of %d bytes are wrong, %v", wrong, len(b), err)
		}
	})
}

// Listings show puts and deletes only after the set delay; HEAD sees a put at once, with
// the skewed time.
func TestStaleListings(t *testing.T) {
	out(t, sim.Faults{Stale: time.Minute, Skew: time.Hour}, func(t *testing.T, s objstore.Store) {
		want := func(keys ...string) {
			t.Helper()
			if got := names(t, s); !slices.Equal(got, keys) {
				t.Errorf("%q, want %q", got, keys)
			}
		}
		if err := put(t, s, "k"); err != nil {
			t.Fatal(err)
		}
		want()
		if info, err := s.Head(t.Context(), "k"); err != nil || time.Until(info.Modified) != time.Hour {
			t.Errorf("stored at %v, %v", info.Modified, err)
		}
		time.Sleep(time.Minute)
		want("k")
		if err := s.Delete(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		want("k")
		time.Sleep(time.Minute)
		want()
	})
}

// With the same seed, the same calls get the same faults.
func TestSameSeed(t *testing.T) {
	fates := func(seed uint64) (fates []bool) {
		out(t, sim.Faults{Seed: seed, Throttled: 0.5}, func(t *testing.T, s objstore.Store) {
			for i := range 64 {
				err := put(t, s, fmt.Sprint(i))
				if err != nil && !errors.Is(err, objstore.ErrThrottled) {
					t.Error(err)
				}
				fates = append(fates, err == nil)
			}
		})
		return fates
	}
	if a, b, c := fates(1), fates(1), fates(2); !slices.Equal(a, b) || slices.Equal(a, c) || !slices.Contains(a, true) || !slices.Contains(a, false) {
		t.Errorf("%v\n%v\n%v", a, b, c)
	}
}

package transport

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

var errDenied = fmt.Errorf("%w: said by the test", objstore.ErrAuth)

// keys simulates renewable credentials, and a store that accepts only some of them.
type keys struct {
	Renewable
	have, good, refused atomic.Int64
}

func (k *keys) call() error {
	have := k.have.Load()
	time.Sleep(time.Second) // the request is in flight
	if have < k.good.Load() {
		k.refused.Add(1)
		return errDenied
	}
	return nil
}

func withKeys(t *testing.T, run func(t *testing.T, k *keys)) {
	synctest.Test(t, func(t *testing.T) {
		k := &keys{}
		k.Invalidate = func() { k.have.Add(1) }
		run(t, k)
	})
}

// Calls that are rejected concurrently are each retried once, after a single renewal.
func TestRenewTogether(t *testing.T) {
	withKeys(t, func(t *testing.T, k *keys) {
		k.good.Store(1)
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if err := k.Try(k.call); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if k.have.Load() != 1 || k.refused.Load() != 8 {
			t.Errorf("renewed %d times, refused %d times", k.have.Load(), k.refused.Load())
		}
	})
}

// Rejections that new credentials do not fix do not cause a renewal for every call.
func TestRenewRarely(t *testing.T) {
	withKeys(t, func(t *testing.T, k *keys) {
		k.good.Store(1 << 30)
		for range 600 { // ten minutes, and the first try
			if err := k.Try(k.call); !errors.Is(err, objstore.ErrAuth) {
				t.Fatal(err)
			}
		}
		if n := k.have.Load(); n != 11 || k.refused.Load() != 600+n {
			t.Errorf("renewed %d times, %d requests", n, k.refused.Load())
		}
	})
}

// Credentials that changed while a request was in flight are tried, even within a minute of the
// last renewal.
func TestRenewChanged(t *testing.T) {
	withKeys(t, func(t *testing.T, k *keys) {
		for range 5 {
			k.good.Add(1)
			time.AfterFunc(500*time.Millisecond, func() { k.have.Add(1); k.Changed() })
			if err := k.Try(k.call); err != nil {
				t.Fatal(err)
			}
		}
		if n := k.refused.Load(); n != 5 || k.have.Load() != 5 {
			t.Errorf("refused %d times, %d credentials", n, k.have.Load())
		}
	})
}

// Static keys from the settings are not renewed, and other errors cause no renewal.
func TestNotRenewed(t *testing.T) {
	withKeys(t, func(t *testing.T, k *keys) {
		for _, err := range []error{objstore.ErrArchived, objstore.ErrTransient, objstore.ErrConfig, nil} {
			calls := 0
			if got := k.Try(func() error { calls++; return err }); !errors.Is(got, err) || calls != 1 || k.have.Load() != 0 {
				t.Errorf("%v: %v after %d calls", err, got, calls)
			}
		}
		k.Invalidate = nil
		k.good.Store(1)
		if err := k.Try(k.call); !errors.Is(err, objstore.ErrAuth) || k.refused.Load() != 1 {
			t.Errorf("%v, %d requests", err, k.refused.Load())
		}
	})
}

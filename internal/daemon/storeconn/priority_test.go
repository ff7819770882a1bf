package storeconn

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/metrics"
)

// throttlingStore is a store that accepts a limited number of concurrent calls, and throttles the rest. A
// PUT takes two seconds, and every other call takes 50 ms.
type throttlingStore struct {
	*sim.Store
	capacity int

	mu                sync.Mutex
	inFlight, refused int
}

func (n *throttlingStore) hook(ctx context.Context, op, _ string) error {
	if op == "read" {
		return nil
	}
	n.mu.Lock()
	if n.inFlight == n.capacity {
		n.refused++
		n.mu.Unlock()
		return objstore.ErrThrottled
	}
	n.inFlight++
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.inFlight--
	}()
	takes := 50 * time.Millisecond
	if op == "put" {
		takes = 2 * time.Second
	}
	select {
	case <-time.After(takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// putAlways runs sixteen uploaders until ctx ends, and counts the PUTs of each.
func putAlways(ctx context.Context, uploads *sync.WaitGroup, s objstore.Store) (put []int) {
	put = make([]int, 16)
	for i := range put {
		uploads.Go(func() {
			for ctx.Err() == nil {
				if _, err := s.Put(ctx, fmt.Sprint(i, "/", put[i]), objstore.BytesBody(make([]byte, 1000)), objstore.PutOptions{}); err == nil {
					put[i]++
				}
			}
		})
	}
	return put
}

// TestReadsGoFirst checks that cold reads complete quickly while the store throttles. Uploads and
// read-ahead get the remaining capacity.
func TestReadsGoFirst(t *testing.T) {
	dir, err := unix.Open(t.TempDir(), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(dir)
	synctest.Test(t, func(t *testing.T) {
		store := &throttlingStore{Store: sim.New(sim.Options{}), capacity: 3}
		data := bytes.Repeat([]byte("0123456789abcdef"), 1<<20)
		if _, err := store.Put(t.Context(), "cold", objstore.BytesBody(data), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		store.SetHook(store.hook)
		a := newConn(store, config.Default(), metrics.New(nil), slog.New(slog.DiscardHandler))
		cache, err := chunkcache.New(chunkcache.Options{Dir: dir, Store: a.Store, ChunkSize: 64 << 10, FirstFetch: 8 << 10, ReadaheadMax: 2})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var uploads sync.WaitGroup
		put := putAlways(ctx, &uploads, a.Uploads)
		const reads = 200
		var longest time.Duration
		for i := range reads {
			time.Sleep(500 * time.Millisecond)
			began := time.Now()
			// Much of the data is already being read ahead when the reader asks for it.
			p, off := make([]byte, 1000), int64(i)*40_000
			if err := cache.ReadAt(t.Context(), chunkcache.Object{Key: "cold", Size: int64(len(data))}, p, off); err != nil || !bytes.Equal(p, data[off:off+1000]) {
				t.Errorf("read %d: %v", i, err)
				break
			}
			longest = max(longest, time.Since(began))
		}
		if longest > 6*time.Second { // the shortest read timeout of a broker is 9 s
			t.Errorf("a reader waited %v", longest)
		}
		time.Sleep(time.Minute)
		cancel()
		uploads.Wait()
		if err := cache.Close(); err != nil {
			t.Error(err)
		}
		sum, least := 0, put[0]
		for _, n := range put {
			sum, least = sum+n, min(least, n)
		}
		t.Logf("a reader waited %v at most; %d uploads, %d refusals", longest, sum, store.refused)
		if least == 0 {
			t.Errorf("uploads starve: %v", put)
		}
	})
}

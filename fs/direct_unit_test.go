package fs

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/coldread"
)

// Of the direct reads that queue for their handle, only those beyond the backlog's limit fail, and only
// once the store is silent.
func TestManyDirectReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		backlog := coldread.NewBacklog(func() bool { return !silent.Load() })
		var reads directReads
		var failed atomic.Int32
		for range maxDirectRequests + maxBackground {
			go func() {
				if !reads.tryAcquire() && errors.Is(reads.acquire(backlog), coldread.ErrBacklog) {
					failed.Add(1)
				}
			}()
		}

		time.Sleep(time.Minute)
		if n := failed.Load(); n != 0 {
			t.Errorf("%d queued reads have failed while the store delivers", n)
		}

		silent.Store(true)
		time.Sleep(time.Minute)
		if n := failed.Load(); n != maxBackground/2 {
			t.Errorf("%d of %d queued reads have failed", n, maxBackground)
		}
		for range maxBackground - failed.Load() {
			reads.release(fuse.OK)
		}
	})
}

// Readers must not fill a queue that cannot be resized, even while the store delivers.
func TestBacklogOfFixedQueue(t *testing.T) {
	backlog := coldread.NewBacklog(func() bool { return true })
	backlog.SetFixed()
	for i := range coldread.BacklogShare + 1 {
		if excess := backlog.Join().IsExcess(); excess != (i == coldread.BacklogShare) {
			t.Fatalf("read %d: excess is %v", i, excess)
		}
	}
}

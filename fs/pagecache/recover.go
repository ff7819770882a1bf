package pagecache

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// recoverDelay lets the kernel handle a failed read before its effects are undone. A
	// Kafka client reconnects after 50 ms.
	recoverDelay = 10 * time.Millisecond
	// recoverTimeout limits one recovery, including its wait for a flush.
	recoverTimeout = 10 * time.Second
)

type descriptor struct{ pid, fd int }

// recoveries are the requests of Recover that have not begun, at most one for each descriptor.
type recoveries struct {
	wake   chan struct{} // cap 1
	mu     sync.Mutex    // guards queued
	queued map[descriptor]recoverFile
}

// Recover undoes, in the background, what a failed read has done to descriptor fd of process pid: the
// kernel divides its read-ahead by four at each error, until the file is closed. Recover also drops
// length bytes at off from the page cache, except pages that are in use.
func (f *Flusher) Recover(pid, fd int, off, length int64) {
	q := &f.recoveries
	key := descriptor{pid, fd}
	q.mu.Lock()
	defer q.mu.Unlock()
	if earlier := q.queued[key]; earlier.Length > 0 {
		if length == 0 {
			return
		}
		end := max(off+length, earlier.Off+earlier.Length)
		off = min(off, earlier.Off)
		length = end - off
	}
	q.queued[key] = recoverFile{pid, fd, off, length}
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *recoveries) take() map[descriptor]recoverFile {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.queued
	q.queued = map[descriptor]recoverFile{}
	return taken
}

// recoverQueued carries out the requests of Recover until ctx ends.
func (f *Flusher) recoverQueued(ctx context.Context, log *slog.Logger) {
	failures := rate.Sometimes{Interval: time.Hour}
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.recoveries.wake:
		}
		taken := f.recoveries.take()
		time.Sleep(recoverDelay)
		for _, r := range taken {
			limited, cancel := context.WithTimeout(ctx, recoverTimeout)
			if err := f.run(limited, request{Recover: &r}); err != nil && ctx.Err() == nil {
				failures.Do(func() {
					log.Info("cannot restore the read-ahead of a segment after a failed read; it is read more slowly until the broker restarts", "pid", r.PID, "err", err)
				})
			}
			cancel()
		}
	}
}

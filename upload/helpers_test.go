package upload

import (
	"cmp"
	"context"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/flow"
	"github.com/tierfs/tierfs/upload/loop"
)

// network is a link that all requests share, to a store that may also limit each request.
type network struct {
	perRequest int64         // bytes per second; 0 for no limit
	setup      time.Duration // before a request reads its body; 0 for 30 ms

	mu       sync.Mutex // guards the fields below
	total    int64      // bytes per second
	free     time.Time  // when the link has sent all that it has accepted
	sent     int64
	finished []time.Time
	maxIdle  time.Duration // the longest wait of a request for its body
}

func timeFor(bytes, rate int64) time.Duration {
	return time.Duration(float64(bytes) / float64(rate) * float64(time.Second))
}

// send transfers a body through a socket, which accepts 512 KiB ahead of the link.
func (n *network) send(ctx context.Context, body io.ReaderAt, size int64) error {
	sleepUntil := func(t time.Time) {
		// Go 1.26 runs an expired timer on the goroutine that receives from it, but with the race
		// context of the whole bubble. Two of those at once crash the race detector.
		if !t.After(time.Now()) {
			return
		}

		select {
		case <-time.After(time.Until(t)):
		case <-ctx.Done():
		}
	}
	sleepUntil(time.Now().Add(cmp.Or(n.setup, 30*time.Millisecond)))

	const fastPiece, slowPiece = 128 << 10, 32 << 10 // a transport reads less from a slow body
	buf, piece := make([]byte, fastPiece), int64(fastPiece)
	var arrivals [4]time.Time // of the pieces in the socket, oldest first
	for off := int64(0); off < size && ctx.Err() == nil; {
		began := time.Now()
		got, err := body.ReadAt(buf[:min(piece, size-off)], off)
		if got == 0 {
			return err
		}
		off += int64(got)
		piece = fastPiece
		if time.Since(began) > time.Second {
			piece = slowPiece
		}

		n.mu.Lock()
		n.maxIdle = max(n.maxIdle, time.Since(began))
		n.sent += int64(got)
		n.free = loop.Later(n.free, time.Now()).Add(timeFor(int64(got), n.total))
		ownLimit := loop.Later(arrivals[3], time.Now()).Add(timeFor(int64(got), cmp.Or(n.perRequest, flow.Unlimited)))
		arrivals = [4]time.Time{arrivals[1], arrivals[2], arrivals[3], loop.Later(n.free, ownLimit)}
		n.mu.Unlock()
		sleepUntil(arrivals[0])
	}
	sleepUntil(arrivals[3])
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.finished = append(n.finished, time.Now())
	return nil
}

// networkStore sends segments through a network.
type networkStore struct {
	objstore.Store
	*network
}

func (s networkStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if strings.HasSuffix(key, ".log") {
		if err := s.send(ctx, body.R, body.Size); err != nil {
			return objstore.PutResult{}, err
		}
		body.R = body.Unlimited
	}
	return s.Store.Put(ctx, key, body, opts)
}

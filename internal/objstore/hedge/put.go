package hedge

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// putWindow is longer than getWindow, because a socket accepts bytes in bursts, and no reader waits.
const putWindow = 3 * time.Second

// WrapPuts returns a store that cancels the crawling PUTs of s, and sends them again. The store
// passes all other calls through.
func WrapPuts(s objstore.Store) objstore.Store {
	return &putStore{s, &peers{window: putWindow, minLarge: minLargePut}}
}

type putStore struct {
	objstore.Store
	peers *peers
}

// Put implements [objstore.Store].
func (s *putStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if body.Unlimited == nil { // a pass for a checksum is no transfer
		body.Unlimited = body.R
	}

	r := &source{body: body, transfer: s.peers.begin()}
	body.R = r
	for {
		requestCtx, cancel := context.WithCancel(ctx)
		r.cancel, r.crawled = cancel, false
		result, err := s.Store.Put(requestCtx, key, body, opts)
		cancel()

		if err == nil || !r.crawled {
			r.transfer.end(err == nil)
			return result, err
		}
	}
}

// source is the body of a PUT. The request waits for the network between two reads.
type source struct {
	body     objstore.Body
	transfer *transfer
	cancel   context.CancelFunc
	crawled  bool

	lastEnd   time.Time // of the previous read
	lastBytes int
}

// ReadAt implements io.ReaderAt.
func (s *source) ReadAt(p []byte, off int64) (int, error) {
	if off > 0 && !s.crawled {
		next := s.transfer.advance(int64(s.lastBytes), time.Since(s.lastEnd), s.body.Size-off, off)
		if next != nil {
			s.transfer, s.crawled = next, true
			s.cancel()
		}
	}
	if s.crawled {
		return 0, context.Canceled
	}

	began := time.Now()
	n, err := s.body.R.ReadAt(p, off)
	s.transfer.reading += time.Since(began)
	s.lastEnd, s.lastBytes = time.Now(), n
	return n, err
}

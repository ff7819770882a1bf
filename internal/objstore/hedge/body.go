package hedge

import (
	"context"
	"io"
	"net/http"
	"time"
)

// getWindow is short, because a thread of the broker may be waiting.
const getWindow = 300 * time.Millisecond

// newGetPeers begins with an assumed peer of 2 MiB/s, because no other GET may start until the first
// one has ended. On a very thin link, that costs one more request.
func newGetPeers() *peers {
	return &peers{window: getWindow, recent: [classes][]*transfer{networkBound: {{rate: 2 << 20}}}}
}

// body reads a range over as many requests as its stalls make necessary. Only the time within Read
// counts as a stall, so a slow consumer causes none.
type body struct {
	ctx   context.Context
	store *store
	rest  byteRange
	err   error // why the body could not be resumed

	current    reply
	transfer   *transfer
	crawled    bool        // current is to be replaced
	watchdog   *time.Timer // cancels current
	timeout    time.Duration
	stalled    bool  // the watchdog has fired
	resumedAt  int64 // the position of the last resumption, or -1
	longestGap time.Duration
}

func newBody(ctx context.Context, s *store, want byteRange, first reply, t *transfer) *body {
	b := &body{ctx: ctx, store: s, rest: want, transfer: t, timeout: s.policy.stallTimeout(), resumedAt: -1}
	b.use(first)
	return b
}

// use continues the body with r.
func (b *body) use(r reply) {
	b.current = r
	b.stalled, b.crawled = false, false
	b.watchdog = time.AfterFunc(b.timeout, r.cancel)
	b.watchdog.Stop()
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	for b.err == nil {
		if b.stalled || b.crawled {
			b.err = b.resume()
			continue
		}

		n, err := b.readCurrent(p)
		if !b.stalled {
			return n, err
		}
		if n > 0 { // the bytes arrived just as the watchdog fired
			return n, nil
		}
	}
	return 0, b.err
}

// readCurrent reads from the current response, and sets b.stalled if that takes too long.
func (b *body) readCurrent(p []byte) (int, error) {
	// A replacement that delivers nothing either is no bad luck. The store's deadline ends it.
	isWatched := b.rest.off != b.resumedAt
	if isWatched {
		b.watchdog.Reset(b.timeout)
	}

	began := time.Now()
	n, err := b.current.Read(p)
	waited := time.Since(began)
	b.longestGap = max(b.longestGap, waited)
	b.stalled = isWatched && !b.watchdog.Stop()

	b.rest.off += int64(n)
	b.rest.n -= int64(n)
	if b.stalled { // the wait does not count against the next connection
		return n, err
	}

	if next := b.transfer.advance(int64(n), waited, b.rest.n, 0); next != nil {
		b.transfer, b.crawled = next, true
	}
	return n, err
}

// resume replaces the current response. The timeout doubles, because on a crowded link every
// response has long gaps.
func (b *body) resume() error {
	if b.rest.n == 0 {
		return io.EOF
	}
	_ = b.current.Close() // nothing more is needed from it
	b.current.ReadCloser = http.NoBody

	r, err := b.store.get(b.ctx, b.rest)
	if err != nil {
		return err
	}
	b.timeout *= 2
	b.resumedAt = b.rest.off
	b.use(r)
	return nil
}

// Close implements io.Closer.
func (b *body) Close() error {
	b.transfer.end(b.rest.n == 0)
	b.store.policy.observeGap(b.longestGap)
	return b.current.Close()
}

package attachdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
	"github.com/tierfs/tierfs/marker"
)

const (
	// copyChunk is all that a copy keeps in memory, apart from the mount's read-ahead budget.
	copyChunk = 512 << 10
	// idleTimeout ends a download that no PUT reads. While the store throttles, its request would
	// otherwise occupy the slot of the concurrency limiter that the retry of the PUT waits for.
	idleTimeout = 30 * time.Second
)

// objectReader is the body of a PUT that streams from another object. It is not safe for concurrent
// use, and must be closed.
type objectReader struct {
	ctx   context.Context
	store *bucket.Bucket
	key   string
	size  int64
	// decoded, if it is not nil, provides the content of a segment instead of the object's bytes.
	decoded *remote.Reader

	digest *marker.Digest // if it is not nil, the last chunk is withheld unless the object has it
	hash   *xxh3.Hasher
	hashed int64 // bytes, from the beginning
	damage error
	// verification, if one was started, must succeed before the last chunk is read.
	verification errgroup.Group

	chunk []byte
	at    int64 // the position of chunk

	mu       sync.Mutex    // guards the fields below against the idle timer; held during a read
	download io.ReadCloser // has the bytes after chunk; may be nil
	idle     *time.Timer   // calls close
}

// expect makes sure that only an intact object of the segment is read to its end. The digest of an
// encoded object is that of its content, so a second download verifies it during the copy. The
// caller must call stop after the last read.
func (r *objectReader) expect(s remote.Segment) (stop func()) {
	if s.Marker.Encoding == remote.Plain {
		r.digest = &s.Marker.LogHash
		return func() {}
	}
	ctx, cancel := context.WithCancel(withoutQueueing(r.ctx))
	r.verification.Go(func() error {
		intact, err := s.Verify(ctx, r.store)
		if err == nil && !intact {
			return errDamaged
		}
		return err
	})
	return func() {
		cancel()
		_ = r.verification.Wait() // the read of the last chunk has reported it
	}
}

func (r *objectReader) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		switch at := off + int64(n); {
		case r.damage != nil:
			return n, r.damage
		case at >= r.size:
			return n, io.EOF
		case at >= r.at && at < r.at+int64(len(r.chunk)):
			n += copy(p[n:], r.chunk[at-r.at:])
		default:
			if err := r.load(min(at-at%copyChunk, r.hashed)); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

// load fetches the chunk at a position, which is at most r.hashed.
func (r *objectReader) load(at int64) error {
	if at != r.at+int64(len(r.chunk)) {
		r.close()
	}
	n := int(min(copyChunk, r.size-at))
	r.at = at
	r.chunk = slices.Grow(r.chunk[:0], n)[:n]
	continued, err := r.readChunk()
	if continued && objstore.Retryable(err) { // the store may close an idle download
		_, err = r.readChunk()
	}
	if err == nil && at+int64(n) == r.size {
		err = r.verification.Wait()
	}
	if err != nil {
		r.chunk = nil
		err = asDamage(err)
		if errors.Is(err, errDamaged) {
			r.damage = err
		}
		return err
	}
	if at == r.hashed {
		_, _ = r.hash.Write(r.chunk) // never fails
		r.hashed += int64(len(r.chunk))
	}
	if r.hashed == r.size && r.digest != nil && r.hash.Sum128().Bytes() != *r.digest {
		r.damage = fmt.Errorf("%w: it does not have the digest of its upload", errDamaged)
	}
	return r.damage
}

// readChunk fills the chunk, and reports whether it has continued an earlier download. It ends the
// download after a failure and after the last chunk.
func (r *objectReader) readChunk() (continued bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	continued = r.download != nil
	if continued {
		r.idle.Stop()
	} else {
		r.download, err = readahead.Open(withoutQueueing(r.ctx), r.store.ReadAhead(), r.get, r.at, r.size-r.at)
		if err != nil {
			return false, err
		}
	}
	_, err = io.ReadFull(r.download, r.chunk)
	r.idle = time.AfterFunc(idleTimeout, r.close)
	if err != nil || r.at+int64(len(r.chunk)) == r.size {
		r.closeLocked()
	}
	return continued, err
}

// withoutQueueing exempts the requests that a PUT waits for from the concurrency limiter, because
// such PUTs may occupy all of its slots.
func withoutQueueing(ctx context.Context) context.Context {
	return objstore.WithPriority(ctx, objstore.Resumed)
}

func (r *objectReader) get(ctx context.Context, off, n int64) (io.ReadCloser, error) {
	if r.decoded != nil {
		return r.decoded.GetRange(ctx, off, n)
	}
	return r.store.GetRange(ctx, r.key, off, n)
}

// close ends the download. A later read starts another one.
func (r *objectReader) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closeLocked()
}

func (r *objectReader) closeLocked() {
	if r.download != nil {
		r.idle.Stop()
		_ = r.download.Close() // a read reports every failure that affects the bytes
		r.download = nil
	}
}

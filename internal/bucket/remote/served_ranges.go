package remote

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// A search for a batch reads minWindow bytes, and twice as many with each further request, up to
	// maxWindow.
	minWindow = 64 << 10
	maxWindow = 4 << 20
	// startSpacing is the minimum distance between two batch starts that a servedRanges remembers.
	startSpacing = 256 << 10
)

// servedRanges reads any range of the served bytes of an attached segment. Only batch headers are
// rewritten, so it must know where the first batch of the range begins. With an index that is the
// start of the range, and a read costs one GET. Otherwise it follows the headers from the nearest
// known batch. Its methods may be called in parallel.
type servedRanges struct {
	Segment
	// content reads a range of the object's content.
	content func(ctx context.Context, store objstore.Store, off, n int64) (io.ReadCloser, error)

	mu     sync.Mutex // guards starts; a leaf lock
	starts []int64    // batch starts that searches have found, ascending
}

// get implements chunkcache.Object.GetFrom. The rewrite keeps a wrong CRC wrong, so the cache
// verifies the served bytes as it would verify the content.
func (r *servedRanges) get(ctx context.Context, store objstore.Store, batch, off, n int64) (io.ReadCloser, error) {
	start, size := off, int64(0)
	if batch != off {
		var err error
		if start, size, err = r.find(ctx, store, batch, off); err != nil {
			return nil, err
		}
		if size == 0 {
			return r.content(ctx, store, off, n)
		}
	}
	from, skip := start, int64(0)
	if off-start >= kafka.HeaderSize {
		from, skip = off, start+size-off
	}
	// The range may end inside a header, which is rewritten only as a whole.
	body, err := r.content(ctx, store, from, min(off+n+kafka.HeaderSize, r.Marker.Size)-from)
	if err != nil {
		return nil, err
	}
	served := &servedBody{ranges: r, body: body, shifted: r.Shift.ReaderAfter(body, skip), left: off + n - from}
	if _, err := io.CopyN(io.Discard, served, off-from); err != nil {
		_ = body.Close() // only read
		return nil, err
	}
	return served, nil
}

// find returns the batch that contains off. batch is the start of that or an earlier batch. The
// size is 0 if off is in the part of an unverified segment that does not consist of batches.
func (r *servedRanges) find(ctx context.Context, store objstore.Store, batch, off int64) (start, size int64, err error) {
	start = max(batch, r.knownStart(off))
	var window []byte // the content from start on
	for next := int64(minWindow); ; {
		if int64(len(window)) < min(kafka.HeaderSize, r.Marker.Size-start) {
			window, err = r.read(ctx, store, start, min(next, off+kafka.HeaderSize-start, r.Marker.Size-start))
			if err != nil {
				return 0, 0, err
			}
			next = min(2*next, maxWindow)
		}
		size, ok := kafka.BatchSize(window)
		switch {
		case r.hasBlockChecksums() && !ok:
			return start, 0, nil
		case !r.hasBlockChecksums() && !(ok && r.isPlausible(window, start+size)):
			return 0, 0, r.noBatch()
		}
		r.remember(start)
		if start+size > off {
			return start, size, nil
		}
		if size > maxWindow {
			next = minWindow
		}
		start += size
		window = window[min(size, int64(len(window))):]
	}
}

// isPlausible reports whether a batch with this header and end can be in the verified segment.
func (r *servedRanges) isPlausible(header []byte, end int64) bool {
	offset := binary.BigEndian.Uint64(header)
	return offset >= r.Marker.Start && offset <= r.Marker.End && end <= r.Marker.Size
}

func (r *servedRanges) read(ctx context.Context, store objstore.Store, off, n int64) ([]byte, error) {
	body, err := r.content(ctx, store, off, n)
	if err != nil {
		return nil, err
	}
	defer body.Close() // only read
	b := make([]byte, n)
	_, err = io.ReadFull(body, b)
	return b, err
}

// knownStart returns the last remembered batch start at or before off.
func (r *servedRanges) knownStart(off int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i, _ := slices.BinarySearch(r.starts, off+1); i > 0 {
		return r.starts[i-1]
	}
	return 0
}

func (r *servedRanges) remember(start int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i, _ := slices.BinarySearch(r.starts, start+1); i == 0 || start-r.starts[i-1] >= startSpacing {
		r.starts = slices.Insert(r.starts, i, start)
	}
}

// noBatch returns the error for a verified segment that has no batch where one must begin. It
// forgets the remembered starts, because they may come from damaged bytes.
func (r *servedRanges) noBatch() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.starts = nil
	return fmt.Errorf("%w: no batch begins where the index or the previous batch says", objstore.ErrChecksum)
}

// servedBody is the response to servedRanges.get.
type servedBody struct {
	ranges  *servedRanges
	body    io.ReadCloser
	shifted *kafka.ShiftReader
	left    int64
}

func (b *servedBody) Read(p []byte) (int, error) {
	switch {
	case b.left == 0:
		return 0, io.EOF
	case b.shifted.Lost() && !b.ranges.hasBlockChecksums():
		return 0, b.ranges.noBatch()
	}
	n, err := b.shifted.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, err
}

// Close reads the few bytes after a complete range, so that the connection can be reused.
func (b *servedBody) Close() error {
	if b.left == 0 {
		_, _ = io.Copy(io.Discard, b.body) // the range was delivered
	}
	return b.body.Close()
}

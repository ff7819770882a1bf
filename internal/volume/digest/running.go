// Package digest computes what an upload must know about a segment while the broker writes it, so
// that the sealed segment need not be read for that.
//
// A [Running] digest is told of each change of the backing file, and reads the written bytes from the
// page cache a little later. It covers the bytes below its watermark:
//
//	0                watermark
//	|---- hashed ----|-- written --|  gap  |-- written --|
//
// The watermark passes no gap, because the kernel's WRITEs arrive in any order. It also stays below
// a partial last page, which the write-back cache sends again with the next append. A change below
// the watermark discards the digest for good, as does every other doubt.
//
// A Running digest parses only the headers of the batches. A [Verifier] checks their checksums while
// an upload reads the segment. All state is in memory, and takes about 2 KiB for each segment.
package digest

import (
	"errors"
	"io"
	"math"
	"os"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Result describes a whole segment.
type Result struct {
	Contents
	Digest marker.Digest
	Body   objstore.Body // has the size and the checksums, but no reader
}

// Running is the digest of a file that was created empty. All methods may be called in parallel.
// Those that report a change never wait for hashing.
type Running struct {
	changes changeLog

	mu      sync.Mutex // held while the file is read; guards the fields below
	hasher  *remote.Hasher
	headers headerWalk // its size is the watermark
}

// New returns the digest of an empty segment with the base offset start, for an upload to store.
func New(store *bucket.Bucket, format segment.Format, start uint64) *Running {
	return &Running{hasher: remote.NewHasher(store), headers: headerWalk{format: format, contents: newContents(start)}}
}

// Behind reports whether Advance has anything to read.
func (r *Running) Behind() bool {
	claimed, stable := r.changes.unclaimed()
	return claimed < stable
}

// Needs returns the position from which the digest has yet to read the file. It is math.MaxInt64
// for a discarded digest.
func (r *Running) Needs() int64 {
	claimed, _ := r.changes.unclaimed()
	return claimed
}

// Advance hashes the bytes that have been written since the last call. buf must have a multiple of
// the page size. An error of file discards the digest.
func (r *Running) Advance(file io.ReaderAt, buf []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()

	// The limit is fixed, so that a fast writer cannot keep the caller here.
	_, stable := r.changes.unclaimed()
	for r.headers.size < stable {
		chunk := buf[:min(int64(len(buf)), stable-r.headers.size)]
		err := r.hash(file, chunk, math.MaxInt64)

		// In a preallocated file, the kernel pads the last page with zeros, and sends it again later,
		// possibly after the following pages. Stop below the page that lacks its next header.
		if bad, ok := errors.AsType[*headerError](err); ok && r.changes.isPreallocated() {
			valid := max(pageStart(bad.position)-r.headers.size, 0)
			if r.hash(file, chunk[:valid], math.MaxInt64) == nil {
				return
			}
		}
		if err != nil {
			r.Discard()
			return
		}
	}
}

// Finish returns the result for a sealed segment of size bytes, of which it reads at most the last
// page. The caller has called Advance, and the file has had so many changes, none of which is in
// flight. Finish returns false unless the digest has been told of them all, and covers the file.
func (r *Running) Finish(file io.ReaderAt, size, changes int64) (Result, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	rest := size - r.headers.size
	if !r.changes.covers(size, changes) || rest < 0 || rest > pageSize() {
		return Result{}, false
	}

	err := r.hash(file, make([]byte, rest), size)
	if err != nil || r.headers.next() != size {
		r.Discard()
		return Result{}, false
	}
	return Result{r.headers.contents, r.hasher.Digest(), r.hasher.Body(nil, size)}, true
}

// hash reads chunk at the watermark and adds it to the digest, which an error leaves unchanged. No
// batch may end beyond limit.
func (r *Running) hash(file io.ReaderAt, chunk []byte, limit int64) error {
	// Claim the bytes before the read. A change is reported after it was made, so either the read sees
	// it, or its report finds the claim.
	if !r.changes.claim(r.headers.size + int64(len(chunk))) {
		return errDiscarded
	}
	if n, err := file.ReadAt(chunk, r.headers.size); n < len(chunk) {
		return err
	}

	headers, err := r.headers.after(chunk, limit)
	if err != nil {
		return err
	}
	r.headers = headers
	_, _ = r.hasher.Write(chunk)
	return nil
}

var errDiscarded = errors.New("the digest was discarded")

func pageSize() int64 { return int64(os.Getpagesize()) }

func pageStart(position int64) int64 { return position - position%pageSize() }

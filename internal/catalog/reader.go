package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ErrUnusable reports a segment of which no copy could be read. [Reader.Retry] finds a way around it,
// or reports a gap.
var ErrUnusable = errors.New("no copy of the segment can be read")

// Reader reads the objects of a log, and keeps what that reveals: further findings, and the copies that
// are unusable. Its methods may be called in parallel, except for those in narrow.go, which replace
// Log. A caller that reports findings needs [Reader.Findings], not those of Log.
type Reader struct {
	*Log
	// Unlisted is set if some segments are known only from manifests. Their objects may be missing,
	// and other uploads may fill a gap. A caller whose read fails must query the log again without
	// [Seek.TrustManifests], instead of calling [Reader.Retry].
	Unlisted bool
	// Transactions finds the open transactions of a Kafka log.
	Transactions Transactions

	c        *Catalog
	q        query
	copies   copyReader
	followed followed

	mu       sync.Mutex // guards what follows
	revealed []Finding
	rejected map[string]string
}

func (c *Catalog) newReader(q query, l *Log) *Reader {
	r := &Reader{Log: l, c: c, q: q, copies: copyReader{c.opt.Store, l.Layout}}
	r.Transactions.r = r
	return r
}

// Findings returns the findings of the log, and those that the reader has added.
func (r *Reader) Findings() []Finding {
	r.mu.Lock()
	defer r.mu.Unlock()
	return sortFindings(slices.Concat(r.findings, r.revealed))
}

// add adds a finding, which must not be a loss: only [Reader.Retry] can find out what is lost.
func (r *Reader) add(kind Kind, from, to uint64, format string, args ...any) {
	f := Finding{Kind: kind, Partition: r.Name, From: from, To: to, Text: fmt.Sprintf(format, args...)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.revealed = append(r.revealed, f)
}

// Read passes the served bytes of a segment to use, from the first intact copy. use may be called again for
// the next copy. Read fails with ErrUnusable if no copy is intact.
func (r *Reader) Read(ctx context.Context, s *Segment, use func(io.Reader) error) error {
	err := remote.TryEach(s.Copies, func(c *Copy) error { return r.copies.readCopy(ctx, c, use) }, r.reject)
	if objstore.IsObjectFault(err) {
		return fmt.Errorf("offsets %d to %d: %w", s.Start, s.End, ErrUnusable)
	}
	return err
}

// Content returns a reader of a copy's bytes, to which the copy's shift is not applied.
func (r *Reader) Content(c *Copy) *remote.Reader { return c.segment().Reader(r.c.opt.Store) }

// reject notes that a copy has turned out to be unusable.
func (r *Reader) reject(c *Copy, why error) { r.rejectKey(c.stem, why) }

func (r *Reader) rejectKey(key string, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rejected == nil {
		r.rejected = map[string]string{}
	}
	r.rejected[key] = why.Error()
}

// CanRetry reports whether [Reader.Retry] may get further. err is the result of taking references on
// the log's preferred copies and of reading its files. It is true also for nil if a copy was
// damaged and another one was read instead.
func (r *Reader) CanRetry(err error) bool {
	var unfit share.NotAdoptableError
	if err != nil && !errors.As(err, &unfit) && !errors.Is(err, ErrUnusable) {
		return false
	}
	for _, s := range r.Segments {
		if why := unfit[s.Copies[0].id]; why != nil {
			r.reject(s.Copies[0], why)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.rejected) > 0
}

// Retry builds the log again without the rejected copies. A listing does not show that an object is
// archived or damaged, so a caller tries all segments, and retries once for all that failed.
func (r *Reader) Retry(ctx context.Context) (*Reader, error) {
	q := r.q
	r.mu.Lock()
	q.unusable = maps.Collect(maps.All(r.rejected))
	r.mu.Unlock()
	maps.Copy(q.unusable, r.q.unusable)
	return r.c.OpenLog(ctx, q)
}

// Without is [Reader.Retry] for a caller that could read no copy of a segment.
func (r *Reader) Without(ctx context.Context, s *Segment, why error) (*Reader, error) {
	for _, c := range s.Copies {
		r.reject(c, why)
	}
	return r.Retry(ctx)
}

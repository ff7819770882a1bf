package diskpacer

import "context"

// Work is a kind of background work.
type Work int

// The kinds of work, in order of decreasing priority.
const (
	Backup  Work = iota
	Compare      // of an uploaded segment with its marker, after which the evictor frees its space
	Evict        // the uploads and comparisons for which `tierfs evict` or a full disk waits
	Rehydrate
	Warm
	Check
	Upload
	Merge // of the backup's small pieces
	Cache
	kinds
)

// String returns the value of the metrics' label.
func (w Work) String() string {
	return [kinds]string{"backup", "compare", "evict", "rehydrate", "cache-warm", "check", "upload", "backup-merge", "cache"}[w]
}

func (w Work) freesSpace() bool { return w == Compare || w == Evict }

// job is the value that a context carries. Its pacer is nil for I/O that is not paced.
type job struct {
	pacer *Pacer
	work  Work
}

type jobKey struct{}

// For returns a context whose disk I/O is paced as the given work. It is not paced if p is nil.
func (p *Pacer) For(ctx context.Context, work Work) context.Context {
	return context.WithValue(ctx, jobKey{}, job{p, work})
}

// As returns a context with the same pacer, for another kind of work.
func As(ctx context.Context, work Work) context.Context { return jobOf(ctx).pacer.For(ctx, work) }

// Unpaced returns a context whose disk I/O is not paced.
func Unpaced(ctx context.Context) context.Context { return context.WithValue(ctx, jobKey{}, job{}) }

func jobOf(ctx context.Context) job {
	j, _ := ctx.Value(jobKey{}).(job)
	return j
}

// Saturated reports whether a context is paced, and its disk has no bandwidth to spare.
func Saturated(ctx context.Context) bool {
	p := jobOf(ctx).pacer
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isSaturated()
}

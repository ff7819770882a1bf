package seed

import (
	"context"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
)

// BuildOptions adapt [Seeder.Build] to a caller.
type BuildOptions struct {
	// Adjust completes the request for a log before each attempt. It must set the mode.
	Adjust func(context.Context, *catalog.Reader, *Request) error
	// Review is called with the log that the catalog has built without the unusable copies, which
	// may have new gaps. It returns the log for the next attempt, or nil to build no directory.
	Review func(*catalog.Reader) (*catalog.Reader, error)
}

// Build seeds the directory of a log, and tries again whenever copies turn out to be unusable. It
// returns the log that the directory has, or nil if there is no directory.
func (s *Seeder) Build(ctx context.Context, l *catalog.Reader, o BuildOptions) (*catalog.Reader, error) {
	for l != nil {
		r := requestFor(l)
		r.Reserve = func(ctx context.Context, i int) (func(), error) {
			return s.Indexes.Reserve(ctx, l.Segments[i].SidecarMemory(), r.Urgent)
		}
		err := o.Adjust(ctx, l, &r)
		if err == nil {
			err = s.Seed(ctx, r)
		}
		if err == nil {
			break
		}
		if !l.CanRetry(err) {
			return nil, err
		}
		l, err = l.Retry(ctx)
		if err == nil {
			l, err = o.Review(l)
		}
		if err != nil {
			return nil, err
		}
	}
	return l, nil
}

// requestFor describes a directory with the preferred copies of a log's segments.
func requestFor(l *catalog.Reader) Request {
	m := &bucket.Manifest{Layout: l.Layout, Next: l.Next, Empty: l.Empty, Compacted: l.Compacted}
	if l.Layout == layout.Kafka {
		m.Files = l.Kafka().Files()
	}
	r := Request{Name: l.Name, Manifest: m, Sidecars: l.Sidecars}
	for _, s := range l.Segments {
		c := s.Copies[0]
		origin := *c.Registration
		if !Referenceable(c) {
			origin.Shared = ""
		}
		if r.Shared == "" && origin.Shift == 0 { // attached segments may be in another group
			r.Shared = origin.Shared
		}
		m.Records = append(m.Records, c.Marker)
		r.Origins = append(r.Origins, origin)
	}
	return r
}

// Referenceable reports whether a reference can protect a copy from deletion.
func Referenceable(c *catalog.Copy) bool { return c.Marker.Shared() && !c.NeedsDownload() }

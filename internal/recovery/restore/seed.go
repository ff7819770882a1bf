package restore

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
)

// seed creates the planned partitions in the staging directory.
func (r *run) seed(ctx context.Context, v *volume.Volume) error {
	if err := seed.RemovePartial(r.staging); err != nil {
		return err
	}
	broker, err := backing.BrokerOf(r.Root, "", 0)
	if err != nil {
		return err
	}
	for inc, registration := range r.registry {
		if broker != nil {
			registration.Layout = broker.Kind()
		}
		if err := v.Seeder.Register(inc, registration); err != nil {
			return err
		}
	}
	total := int64(0)
	done := atomic.Int64{}
	for _, l := range r.logs {
		total += int64(len(l.Segments))
	}
	onSegment := func() {
		if n := done.Add(1); r.Progress != nil {
			r.Progress(min(n, total), total) // a retry counts its segments again
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(seeders)
	for _, l := range r.logs {
		g.Go(func() error { return r.seedPartition(ctx, v, l, onSegment) })
	}
	return g.Wait()
}

// seedPartition creates a partition, and plans it again whenever copies turn out to be unusable.
func (r *run) seedPartition(ctx context.Context, v *volume.Volume, l *catalog.Reader, onSegment func()) error {
	built, err := v.Seeder.Build(ctx, l, seed.BuildOptions{
		Adjust: func(ctx context.Context, l *catalog.Reader, req *seed.Request) error {
			r.adjust(ctx, l, req, onSegment)
			return nil
		},
		Review: func(l *catalog.Reader) (*catalog.Reader, error) {
			l, err := r.decide(ctx, l)
			if err != nil {
				return nil, err
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			return l, r.savePlan()
		},
	})
	if err != nil {
		return fmt.Errorf("%s: %w", l.Name, err)
	}
	if built == nil {
		return nil
	}
	if m := built.Own().BelowStart; m != nil && r.As == "" {
		// The catalog takes Next as evidence of the log start offset, which the last upload may cross.
		next := min(m.Records[len(m.Records)-1].End+1, built.Start)
		removal := history.Removal{Cluster: r.volume.Cluster, Manifest: *m, Next: next}
		if err := v.Deleted.SaveForMount(removal); err != nil {
			return fmt.Errorf("%s: keep the deleted segments for backup.history: %w", l.Name, err)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.journal.Findings = append(r.journal.Findings, built.Findings()...)
	return nil
}

// adjust makes the request for a log continue the lost directory. It downloads the segments whose
// objects the volume cannot reference, and the mount uploads them again.
func (r *run) adjust(ctx context.Context, l *catalog.Reader, req *seed.Request, onSegment func()) {
	o := r.seedOptions()
	o.Sidecars = req.Sidecars
	o.Reserve = req.Reserve
	o.OnSegment = onSegment
	o.Local = map[int]func(context.Context, *os.File) error{}
	req.Mode = seed.ModeRestore
	req.Restore = &seed.Restoration{
		Private: map[marker.Incarnation]bucket.Registration{},
		Write:   func(m *bucket.Manifest) error { return r.rules.seed(ctx, l, m, o) },
	}
	for i, s := range l.Segments {
		if c := s.Copies[0]; c.NeedsDownload() {
			req.Manifest.Records[i].Flags &^= marker.FlagShared // it gets no reference
			o.Local[i] = func(ctx context.Context, to *os.File) error {
				return l.Read(ctx, s, func(from io.Reader) error {
					_, err := io.Copy(io.NewOffsetWriter(to, 0), from)
					return err
				})
			}
		} else if !c.Marker.Shared() {
			reg := req.Origins[i]
			reg.Apart = reg.Apart || r.As != ""
			req.Restore.Private[c.Marker.Incarnation] = reg
		}
	}
	if r.As != "" {
		return
	}
	req.Restore.Incarnation = l.Own().Incarnation
	req.Restore.Released = l.Own().Releasable()
	for _, ref := range req.Restore.Released {
		if req.Shared == "" && ref.Shift == 0 { // the partition stays in its group
			req.Shared = ref.Shared
		}
	}
}

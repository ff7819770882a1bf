package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/tier"
)

// seed creates the planned partitions in the staging directory.
func (r *run) seed(ctx context.Context, v *tier.Volume) error {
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
		if err := v.Register(inc, registration); err != nil {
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
		g.Go(func() error { return r.seedWithRetry(ctx, v, l, onSegment) })
	}
	return g.Wait()
}

// seedWithRetry creates a partition, and plans it again whenever copies turn out to be unusable.
func (r *run) seedWithRetry(ctx context.Context, v *tier.Volume, l *catalog.Log, onSegment func()) error {
	for l != nil {
		err := r.seedPartition(ctx, v, l, onSegment)
		if err == nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.journal.Findings = append(r.journal.Findings, l.Findings()...)
			return nil
		}
		if !l.CanRetry(err) {
			return fmt.Errorf("%s: %w", l.Name, err)
		}
		if l, err = r.retry(ctx, l); err != nil {
			return err
		}
		r.mu.Lock()
		err = r.savePlan()
		r.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// seedPartition creates a partition's directory, with new references to its shared objects. The
// references must be new because a mount of the lost volume may still be running somewhere, and may
// release the old references at any time.
func (r *run) seedPartition(ctx context.Context, v *tier.Volume, l *catalog.Log, onSegment func()) error {
	p := r.newPartition(l)
	for inc, registration := range p.registry { // first, so that no marker has an unknown incarnation
		if err := v.Register(inc, registration); err != nil {
			return err
		}
	}
	refs, err := v.Parts().Seeder.Reference(ctx, p.Records)
	if err != nil {
		return err
	}
	p.Records = refs.Records
	o := r.seedOptions()
	o.Sidecars = l.Sidecars
	o.Local = p.local
	o.OnSegment = onSegment
	err = r.rules.seed(ctx, l, p, o)
	if err != nil {
		return errors.Join(err, refs.Abort())
	}
	// Release the old references last, because a partition that is left out must keep them. A crash
	// before this point leaves them in the store until the volume is removed.
	return cmp.Or(v.Parts().Seeder.Release(p.released), refs.Commit())
}

// partition is a log as the restored volume will have it.
type partition struct {
	storefmt.Manifest
	registry map[marker.Incarnation]storefmt.Registration
	// local has a download function for each segment whose object the volume cannot reference. The
	// mount uploads these segments again.
	local    map[int]func(context.Context, *os.File) error
	released []marker.Marker // the lost volume's references

	own    marker.Incarnation
	prefix func(marker.Incarnation) string
}

// newPartition assigns a log's segments to incarnations of the restored volume.
func (r *run) newPartition(l *catalog.Log) *partition {
	p := &partition{
		registry: map[marker.Incarnation]storefmt.Registration{}, local: map[int]func(context.Context, *os.File) error{}, own: l.Incarnation,
		prefix: func(inc marker.Incarnation) string {
			return storefmt.PartitionKey(r.Prefix, r.result.Volume, l.Name, inc)
		},
	}
	p.Path = l.Name
	p.Layout = l.Layout
	p.Next = l.Next
	p.Empty = l.Empty
	p.Compacted = l.Compacted
	for i, s := range l.Segments {
		c := s.Copies[0]
		p.Records = append(p.Records, c.Marker)
		if c.NeedsDownload() {
			p.Records[i].Flags &^= marker.FlagShared // it gets no reference
			p.local[i] = func(ctx context.Context, to *os.File) error {
				return l.Read(ctx, s, func(from io.Reader) error {
					_, err := io.Copy(io.NewOffsetWriter(to, 0), from)
					return err
				})
			}
		} else if !c.Marker.Shared() {
			reg := *c.Registration
			reg.Shared = ""
			reg.Apart = reg.Apart || r.As != ""
			p.registry[c.Marker.Incarnation] = reg
		}
	}
	if p.own.IsZero() || r.As != "" || p.registry[p.own].Apart || p.registry[p.own].Shift != 0 {
		p.own = marker.NewIncarnation()
	}
	if _, ok := p.registry[p.own]; !ok {
		p.register(p.own, "", 0)
	}
	p.Incarnation = p.own.String()
	for i, s := range l.Segments {
		if p.Records[i].Shared() {
			reg := s.Copies[0].Registration
			p.Records[i].Incarnation = p.incarnationFor(reg.Shared, reg.Shift)
		}
	}
	if r.As == "" {
		for _, ref := range l.Releasable() {
			ref.Marker.Incarnation = p.incarnationFor(ref.Shared, ref.Shift)
			p.released = append(p.released, ref.Marker)
		}
	}
	return p
}

func (p *partition) register(inc marker.Incarnation, shared string, shift kafkalog.Shift) {
	p.registry[inc] = storefmt.Registration{Prefix: p.prefix(inc), Path: p.Path, Layout: p.Layout, Shared: shared, Shift: shift}
}

// incarnationFor returns an incarnation whose shared objects are under key and have the shift. That
// is the directory's own incarnation, unless they are attached or the log has several keys.
func (p *partition) incarnationFor(key string, shift kafkalog.Shift) marker.Incarnation {
	if reg := p.registry[p.own]; reg.Shared == "" && shift == 0 {
		reg.Shared = key
		p.registry[p.own] = reg
	}
	for inc, reg := range p.registry {
		if reg.Shared == key && reg.Shift == shift {
			return inc
		}
	}
	inc := marker.NewIncarnation()
	p.register(inc, key, shift)
	return inc
}

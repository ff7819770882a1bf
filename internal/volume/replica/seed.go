package replica

import (
	"context"
	"errors"
	"slices"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/layout"
)

// Seed creates the partition in the volume. The broker loads it when the partition is assigned to
// the broker. onSegment is called for each segment, concurrently. If copies turn out to be
// unusable, Seed uses other copies or ends the log before them, and updates f.
func (f *Found) Seed(ctx context.Context, v *segments.Volume, onSegment func()) error {
	for f.Refused == "" {
		l := f.log
		m := &storefmt.Manifest{Layout: layout.Kafka, Next: l.Next, Empty: l.Empty, Compacted: l.Compacted, Files: l.Files()}
		p := seed.Request{Name: f.Name, Manifest: m, Sidecars: l.Sidecars, OnSegment: onSegment}
		for _, s := range l.Segments {
			c := s.Copies[0]
			m.Records, p.Origins = append(m.Records, c.Marker), append(p.Origins, *c.Registration)
			if c.Registration.Shift == 0 { // attached segments may be in another group
				p.Shared = c.Registration.Shared
			}
		}
		if !slices.ContainsFunc(p.Origins, func(o storefmt.Registration) bool { return o.Shift != 0 }) {
			p.Origins = nil
		}
		err := v.Seeder.Seed(ctx, p)
		f.Findings = l.Findings()
		if err == nil || !l.CanRetry(err) {
			return err
		}
		if l, err = l.Retry(ctx); err != nil {
			return err
		}
		*f, err = evaluate(ctx, l, "")
		if err != nil {
			return err
		}
	}
	return errors.New(f.Refused)
}

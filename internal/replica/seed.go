package replica

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/tier"
)

// Seed creates the partition in the volume. The broker loads it when the partition is assigned to
// the broker. onSegment is called for each segment, concurrently. If copies turn out to be
// unusable, Seed uses other copies or ends the log before them, and updates f.
func (f *Found) Seed(ctx context.Context, v *tier.Volume, onSegment func()) error {
	for f.Refused == "" {
		l := f.log
		m := &source.Manifest{Layout: layout.Kafka, Next: l.Next, Empty: l.Empty, Files: l.Files()}
		for _, s := range l.Segments {
			m.Records = append(m.Records, s.Copies[0].Record)
		}
		err := v.Plant(ctx, tier.Planting{Name: f.Name, Shared: l.Segments[0].Copies[0].Registration.Shared, Manifest: m, Beside: l.Sidecars, Planted: onSegment})
		if f.Findings = l.Findings(); err == nil || !l.CanRetry(err) {
			return err
		}
		if l, err = l.Retry(ctx); err != nil {
			return err
		}
		if *f, err = evaluate(ctx, l, ""); err != nil {
			return err
		}
	}
	return errors.New(f.Refused)
}

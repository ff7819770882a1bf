package replicaseed

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Seed creates the partition in the volume. The broker loads it when the partition is assigned to
// the broker. onSegment is called for each segment, concurrently. If copies turn out to be
// unusable, Seed uses other copies or ends the log before them, and updates f.
func (f *Found) Seed(ctx context.Context, v *volume.Volume, onSegment func()) error {
	return f.SeedWith(ctx, v, func(ctx context.Context, l *catalog.Reader, r *seed.Request) error {
		r.Mode = seed.ModeReplica
		r.OnSegment = onSegment

		outdated, err := l.RejectOutdated(ctx) // a retry may have chosen an older manifest
		if outdated != nil {
			return errors.New(outdated.Text)
		}
		return err
	})
}

// SeedWith is like Seed. See [seed.BuildOptions.Adjust] for adjust.
func (f *Found) SeedWith(ctx context.Context, v *volume.Volume, adjust func(context.Context, *catalog.Reader, *seed.Request) error) error {
	if f.Refused != "" {
		return errors.New(f.Refused)
	}
	_, err := v.Seeder.Build(ctx, f.log, seed.BuildOptions{
		Adjust: adjust,
		Review: func(l *catalog.Reader) (_ *catalog.Reader, err error) {
			*f, err = Evaluate(ctx, l, "")
			if err == nil && f.Refused != "" {
				err = errors.New(f.Refused)
			}
			return l, err
		},
	})
	f.Findings = f.log.Findings()
	return err
}

package restore

import (
	"context"
	"fmt"
	"io"
	"maps"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Some findings appear only while a restore reads the index files, the tails and the segments that
// it must download. A dry run therefore reads all of them too. It cannot predict the failure of a
// write, such as a lost claim, or a reference to an object that another volume is deleting.

// predictReaders is the number of segments of one partition that a dry run reads concurrently.
const predictReaders = 16

// now returns the time on the store's clock. A dry run uses this machine's, because reading the
// store's clock writes an object.
func (o *Options) now(ctx context.Context) (time.Time, error) {
	if o.DryRun {
		return time.Now(), nil
	}
	return objstore.Clock(ctx, o.Store, o.Prefix)
}

// predict is [run.prepare] for a dry run.
func (r *run) predict(ctx context.Context) error {
	if name := r.stagedVolume(); name != "" && name != r.result.Volume {
		return otherRestoreError(name)
	}
	seeded := map[string]uint64{}
	maps.Copy(seeded, r.seeded)
	var done, total int64
	for _, l := range r.logs {
		total += int64(len(l.Segments))
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(seeders)
	for _, l := range r.logs {
		g.Go(func() error {
			final, err := r.predictPartition(ctx, l)
			if err != nil {
				return fmt.Errorf("%s: %w", l.Name, err)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if final != nil {
				seeded[final.Name] = final.Next
				r.journal.Findings = append(r.journal.Findings, final.Findings()...)
			}
			done += int64(len(l.Segments))
			if r.Progress != nil {
				r.Progress(done, total)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if r.restoresPartitions() {
		if err := r.rules.predictRoot(seeded); err != nil {
			return err
		}
	}
	r.decideOnBackup() // for its note
	r.completeResult()
	return nil
}

// stagedVolume returns the name of the volume that an interrupted run was restoring, or "".
func (o *Options) stagedVolume() string {
	var id backing.Identity
	_ = inDir(o.Root, stagedState, func(state int) error {
		return backing.ReadJSON(state, backing.VolumeFile, &id)
	})
	return id.Name
}

// predictPartition reads a log as seeding would, and plans it again whenever copies turn out to be
// unusable. It returns the log that would be seeded, or nil.
func (r *run) predictPartition(ctx context.Context, l *catalog.Reader) (*catalog.Reader, error) {
	for l != nil {
		err := readSegments(ctx, l)
		if err == nil {
			err = r.rules.predictSeed(ctx, l)
		}
		if err == nil || !l.CanRetry(err) {
			return l, err
		}
		l, err = l.Retry(ctx)
		if err != nil {
			return nil, err
		}
		l, err = r.decide(ctx, l)
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// readSegments reads the sidecar files of a log, and the segments that a restore downloads.
func readSegments(ctx context.Context, l *catalog.Reader) error {
	var g errgroup.Group // no cancellation: the caller learns of all unusable copies in one pass
	g.SetLimit(predictReaders)
	for i, s := range l.Segments {
		g.Go(func() error {
			_, err := l.Sidecars(ctx, i)
			if err == nil && s.Copies[0].NeedsDownload() {
				return l.Read(ctx, s, discard)
			}
			return err
		})
	}
	return g.Wait()
}

func discard(from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

func (kafkaRules) predictSeed(ctx context.Context, l *catalog.Reader) error {
	if l.Tail == nil {
		return nil
	}
	return l.Transactions.FindOpen(ctx) // it reads the whole tail
}

func (k kafkaRules) predictRoot(seeded map[string]uint64) error {
	ends, _ := k.logEnds(seeded)
	k.reportNotUploaded(ends)
	return nil
}

func (b *iggyRules) predictSeed(_ context.Context, l *catalog.Reader) error {
	if b.setsAside(l) && len(l.Segments) > 0 {
		name, err := b.asideName(l.Name)
		if err != nil {
			return err
		}
		b.mu.Lock()
		b.aside[l.Name] = name
		b.mu.Unlock()
	}
	_, err := b.partitionFiles(l.Log) // for its note
	return err
}

func (b *iggyRules) predictRoot(map[string]uint64) error {
	b.reportNotUploaded()
	b.reportAside(b.aside)
	for name, active := range b.local {
		if !b.keeps(name) {
			continue
		}
		err := inDir(b.Root, name, func(dir int) error {
			_, err := b.keptOffsets(name, dir, active) // for its note
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

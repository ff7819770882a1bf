// Package bench measures reads of a scratch volume with fio, and uploads, for `tierfs bench`.
//
// A run writes two partitions of Kafka segments to a scratch directory, mounts them with a daemon
// of its own, and evicts one of them to a scratch prefix. It runs the job files in the directory
// fio on cold, cached and local data, and times raw GETs of the same objects. The daemon's counters
// verify that each figure measures what its label says. Finally, the run times raw PUTs.
//
// A run changes nothing outside the scratch directory and the scratch prefix. It removes both, also
// after an error or a cancellation, and names anything that it could not remove.
package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/backend"
)

// Defaults of [Options].
const (
	DefaultSize    = 512 << 20
	DefaultRuntime = 5 * time.Second
)

// DefaultDepths returns the default queue depths.
func DefaultDepths() []int { return []int{1, 4, 16} }

var (
	// ErrOptions means that the options are invalid.
	ErrOptions = errors.New("invalid option")
	// ErrCheck means that a figure does not measure what its label says.
	ErrCheck = errors.New("check failed")
)

// Options configure a run. All fields are required.
type Options struct {
	Settings *config.Config // the user's settings; only the store and the tuning apply
	Binary   string         // the tierfs executable that serves the scratch volume
	Environ  []string       // for the daemon and fio
	Dir      string         // parent of the scratch directory
	Size     int64          // bytes to upload
	Depths   []int          // queue depths of the random jobs
	Runtime  time.Duration  // time limit of each cold random job and of its raw GETs
}

// Run executes the plan, and calls progress before each step. The report has the results that were
// complete when an error occurred. A failed check is [ErrCheck], with a complete report.
func (p *Plan) Run(ctx context.Context, progress func(step string)) (report Report, err error) {
	report.Plan = p
	r := &run{Plan: p, progress: progress}
	defer func() {
		if ctx.Err() != nil && err != nil {
			err = fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		progress("removing the scratch volume")
		err = errors.Join(err, r.cleanUp(ctx))
	}()
	if err := r.setUp(ctx); err != nil {
		return report, err
	}
	err = r.measureAll(ctx)
	report.Results = r.results
	if err != nil {
		return report, err
	}
	report.Ingest, err = r.measureIngest(ctx)
	if err != nil {
		return report, err
	}
	report.Complete = true
	return report, report.failedCheck()
}

// run is the state of [Plan.Run]. cleanUp relies on the zero values of steps that did not happen.
type run struct {
	*Plan
	progress    func(string)
	createdDirs []string       // directories that this run has created
	store       objstore.Store // without retries or other wrappers
	features    objstore.Features
	volume      *volume
	objects     []string // keys of the evicted segments
	results     []Result
}

// setUp creates the scratch volume and evicts its tiered partition.
func (r *run) setUp(ctx context.Context) (err error) {
	for _, dir := range r.directories() {
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		r.createdDirs = append(r.createdDirs, dir)
	}
	r.store, _, err = backend.Open(ctx, r.settings.Store.Location(), slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	r.progress("probing the store")
	probe, err := objstore.Probe(ctx, r.store, r.settings.Store.Prefix)
	if err != nil {
		return fmt.Errorf("%s: %w", r.Store, err)
	}
	r.features = probe.Features
	for _, warning := range probe.Warnings {
		r.progress("warning: " + warning)
	}
	r.progress("writing the segments")
	if err := errors.Join(writeJobFiles(r.Dir), r.data.write(ctx, r.settings.Mount.Source)); err != nil {
		return err
	}
	r.volume, err = startVolume(r.options, r.settings, r.Dir)
	if err != nil {
		return err
	}
	if err := r.volume.awaitReady(ctx); err != nil {
		return err
	}
	r.objects, err = r.volume.evict(ctx, r.data, r.progress)
	return err
}

// directories returns the directories that a run creates: with a directory as the store, the
// scratch prefix is one too.
func (p *Plan) directories() []string {
	if p.settings.Store.Backend == "fs" {
		return []string{p.Dir, p.settings.Store.FS.Path}
	}
	return []string{p.Dir}
}

// cleanUp stops the daemon and removes the scratch prefix and the scratch directory, also if ctx
// is cancelled.
func (r *run) cleanUp(ctx context.Context) (err error) {
	if r.volume != nil {
		err = r.volume.stop()
	}
	// A cancelled probe can leave its object behind.
	mayHaveProbeObject := r.store != nil && ctx.Err() != nil
	written := r.volume != nil || mayHaveProbeObject
	if written && r.settings.Store.Backend != "fs" {
		if failed := deletePrefix(context.WithoutCancel(ctx), r.store, r.settings.Store.Prefix); failed != nil {
			err = errors.Join(err, fmt.Errorf("objects may remain under %s; delete them: %w", r.Store, failed))
		}
	}
	if closer, ok := r.store.(io.Closer); ok {
		err = errors.Join(err, closer.Close())
	}
	for _, dir := range slices.Backward(r.createdDirs) {
		if failed := os.RemoveAll(dir); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s remains; delete it: %w", dir, failed))
		}
	}
	return err
}

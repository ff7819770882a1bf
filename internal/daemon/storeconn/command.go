package storeconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/hedge"
)

// With calls f with the bucket of the settings, and then closes
// its store. access is [NoVolume] or [ReadOnly]. With fails if the file system of a directory store
// is not mounted.
func With(ctx context.Context, c *config.Config, access int, f func(s *bucket.Bucket, location string) error) error {
	if c.Store.Backend == "fs" {
		if err := CheckFstab(c); err != nil {
			return err
		}
	}
	bare, location, err := Open(ctx, c, access, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	if err := CheckMounted(ctx, bare); err != nil {
		return errors.Join(err, Close(bare))
	}

	// As in a mount, one late or stalled GET must not hold up a reader. A command has no concurrency
	// limiter that could report an overload, so only the budget of repeated GETs applies.
	reads := bare
	if access == ReadOnly && c.Store.Backend != "fs" {
		reads = hedge.Wrap(bare, func() bool { return false })
	}

	store, keys, err := ForCommand(ctx, c, reads, NoVolume)
	if err == nil {
		err = errors.Join(f(store, location), keys.Close())
	}
	return errors.Join(err, Close(bare))
}

// ProbeResult is the result of testing each operation of a store.
type ProbeResult struct {
	objstore.Report
	Err      error        // of the operation that failed
	Location string       // see [URL]
	Server   fmt.Stringer // names the endpoint; nil if the store has none
}

// Probe tests the store of the settings. Unless the store cannot be opened, it passes the result to
// report, also after a failed operation. The returned error includes that of the result.
func Probe(ctx context.Context, c *config.Config, report func(ProbeResult) error) error {
	r, err := unlessHung(ctx, c, probeTimeout, func() (ProbeResult, error) { return probe(ctx, c) })
	if err != nil {
		return err
	}
	return errors.Join(r.Err, report(r))
}

func probe(ctx context.Context, c *config.Config) (_ ProbeResult, err error) {
	store, location, err := Open(ctx, c, NoVolume, slog.New(slog.DiscardHandler))
	if err != nil {
		return ProbeResult{}, err
	}
	defer func() { err = errors.Join(err, Close(store)) }()
	r := ProbeResult{Location: location}
	r.Report, r.Err = objstore.Probe(ctx, store, c.Store.Prefix)
	if c.Store.Backend == "fs" && !dirstore.Initialised(c.Store.FS.Path) {
		r.Warnings = append(r.Warnings, "no volume has used this directory yet; if you expect one, the store's file system is not mounted yet")
	}
	r.Server, _ = store.(fmt.Stringer)
	return r, nil
}

// KeepsDeleted is [objstore.Service.KeepsDeleted] for the volumes and the shared segments of the
// settings' store.
func KeepsDeleted(ctx context.Context, c *config.Config) (_ []objstore.Kept, err error) {
	bare, _, err := Open(ctx, c, ReadOnly, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, Close(bare)) }()
	service, ok := backendOf(bare).(objstore.Service)
	if !ok {
		return nil, nil
	}

	kept, err := service.KeepsDeleted(ctx, c.Store.Prefix)
	if err != nil || c.Store.SharePrefix == "" || c.Store.SharePrefix == c.Store.Prefix {
		return kept, err
	}
	shared, err := service.KeepsDeleted(ctx, bucket.JoinKey(c.Store.SharePrefix, bucket.SharedDir))
	return append(kept, shared...), err
}

// Package backend opens the object store that the settings name.
//
// It knows every backend and nothing else does: the rest of tierfs sees an
// objstore.Store. It contacts no store; whether one answers is found out by
// objstore.Probe. It keeps nothing on disk.
package backend

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/azure"
	"github.com/tierfs/tierfs/objstore/dirstore"
	"github.com/tierfs/tierfs/objstore/gcs"
	"github.com/tierfs/tierfs/objstore/location"
	"github.com/tierfs/tierfs/objstore/s3"
	"github.com/tierfs/tierfs/objstore/sim"
)

// open returns a store, and one line for people that says which it is.
type open func(ctx context.Context, c location.Config, log *slog.Logger) (objstore.Store, string, error)

// kinds has each kind of store by its name in store.backend.
var kinds = map[string]open{
	"fs":    openDirectory,
	"s3":    openS3,
	"gcs":   openGCS,
	"azure": openAzure,
	// for tests: the settings refuse it
	"sim": func(context.Context, location.Config, *slog.Logger) (objstore.Store, string, error) {
		return sim.New(sim.Options{}), "sim: in memory, lost when tierfs exits", nil
	},
}

// Open returns the bare store (without decorators, see objstore.Decorate) and one
// line for people that says which it is, without secrets. A store that has
// something to close implements io.Closer. ctx bounds the opening only.
func Open(ctx context.Context, c location.Config, log *slog.Logger) (objstore.Store, string, error) {
	if open := kinds[c.Backend]; open != nil {
		return open(ctx, c, log)
	}
	names := location.Kinds()
	last := len(names) - 1
	if c.Backend == "" {
		return nil, "", fmt.Errorf("store.backend is not set (%s or %s), and no --store is given", strings.Join(names[:last], ", "), names[last])
	}
	return nil, "", fmt.Errorf("store.backend: unknown backend %q; the backends are %s and %s", c.Backend, strings.Join(names[:last], ", "), names[last])
}

func openDirectory(_ context.Context, c location.Config, _ *slog.Logger) (objstore.Store, string, error) {
	if c.FS.Path == "" {
		return nil, "", fmt.Errorf("store.fs.path is not set")
	}
	s, err := dirstore.Open(c.FS.Path)
	if err != nil {
		return nil, "", fmt.Errorf("store.fs.path: %w", err)
	}
	return s, "fs:" + c.FS.Path, nil
}

func openS3(ctx context.Context, c location.Config, log *slog.Logger) (objstore.Store, string, error) {
	cfg := c.S3
	cfg.IdleTimeout, cfg.CAFile, cfg.Proxy, cfg.Log = c.ConnectionIdleTimeout, c.CAFile, c.Proxy, log
	s, err := s3.New(ctx, cfg)
	if err != nil {
		return nil, "", err
	}
	return s, s.String(), nil
}

func openGCS(ctx context.Context, c location.Config, _ *slog.Logger) (objstore.Store, string, error) {
	cfg := c.GCS
	cfg.IdleTimeout, cfg.CAFile, cfg.Proxy = c.ConnectionIdleTimeout, c.CAFile, c.Proxy
	s, err := gcs.New(ctx, cfg)
	if err != nil {
		return nil, "", err
	}
	return s, s.String(), nil
}

func openAzure(_ context.Context, c location.Config, log *slog.Logger) (objstore.Store, string, error) {
	cfg := c.Azure
	cfg.IdleTimeout, cfg.CAFile, cfg.Proxy, cfg.Log = c.ConnectionIdleTimeout, c.CAFile, c.Proxy, log
	s, err := azure.New(cfg)
	if err != nil {
		return nil, "", err
	}
	return s, s.String(), nil
}

// Package backend lists the kinds of stores, and opens one by its location. Opening a store sends no
// request; objstore.Probe tests whether the store works.
//
// No other product package imports a cloud's backend: the rest of tierfs uses objstore.Store.
package backend

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
)

// open returns a store and its one-line description.
type open func(ctx context.Context, c location.Config, log *slog.Logger) (objstore.Store, string, error)

// kinds maps the values of store.backend to their constructors.
var kinds = map[string]open{
	"fs":    openDirectory,
	"s3":    openS3,
	"gcs":   openGCS,
	"azure": openAzure,
}

// Open returns the bare store (see objstore.Decorate) and a one-line description without secrets.
// The store implements io.Closer if it has resources to release. ctx applies only to the opening.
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
	cfg.IdleTimeout = c.ConnectionIdleTimeout
	cfg.CAFile = c.CAFile
	cfg.Proxy = c.Proxy
	cfg.Log = log
	s, err := s3.New(ctx, cfg)
	if err != nil {
		return nil, "", err
	}
	return s, s.String(), nil
}

func openGCS(ctx context.Context, c location.Config, _ *slog.Logger) (objstore.Store, string, error) {
	cfg := c.GCS
	cfg.IdleTimeout = c.ConnectionIdleTimeout
	cfg.CAFile = c.CAFile
	cfg.Proxy = c.Proxy
	s, err := gcs.New(ctx, cfg)
	if err != nil {
		return nil, "", err
	}
	return s, s.String(), nil
}

func openAzure(_ context.Context, c location.Config, log *slog.Logger) (objstore.Store, string, error) {
	cfg := c.Azure
	cfg.IdleTimeout = c.ConnectionIdleTimeout
	cfg.CAFile = c.CAFile
	cfg.Proxy = c.Proxy
	cfg.Log = log
	s, err := azure.New(cfg)
	if err != nil {
		return nil, "", err
	}
	return s, s.String(), nil
}

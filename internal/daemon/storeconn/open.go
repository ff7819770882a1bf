package storeconn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/backend"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/upload"
)

// NoVolume replaces the descriptor of the backing directory if the caller has no volume.
const NoVolume = -1

// ReadOnly is [NoVolume] for a caller that only lists and reads. A directory store is then not tested
// with a temporary file, so it needs no permission to write.
const ReadOnly = -2

type replacementKey struct{}

// Replace returns a context with which [Open] returns store instead of the one that the settings name.
// A simulation thereby runs the daemon and the commands on a store in memory.
func Replace(ctx context.Context, store objstore.Store) context.Context {
	return context.WithValue(ctx, replacementKey{}, store)
}

// Open opens the store of the settings, and returns it with its [URL]. source is the descriptor of
// the volume's backing directory, or [NoVolume]. Open sends no request, and the directory of a
// directory store need not exist yet.
func Open(ctx context.Context, c *config.Config, backingFD int, log *slog.Logger) (store objstore.Store, location string, err error) {
	if err := c.CheckStore(); err != nil {
		return nil, "", human.Usage(err)
	}
	if replacement, ok := ctx.Value(replacementKey{}).(objstore.Store); ok {
		return replacement, URL(c), nil
	}

	if c.Store.Backend == "fs" && backingFD == ReadOnly {
		_, err := unlessHung(ctx, c, accessTimeout, func() (any, error) {
			if _, err := os.Stat(c.Store.FS.Path); err != nil {
				return nil, fmt.Errorf("store.fs.path: %w", err)
			}
			return nil, nil
		})
		if err != nil {
			return nil, "", withRemedy(err)
		}
	}
	if c.Store.Backend == "fs" && backingFD != NoVolume {
		return directoryStore(c, backingFD), URL(c), nil
	}
	store, err = unlessHung(ctx, c, accessTimeout, func() (objstore.Store, error) {
		s, _, err := backend.Open(ctx, c.Store.Location(), log)
		return s, err
	})
	return store, URL(c), withRemedy(err)
}

// URL returns the canonical URL of the store in the settings, with the prefix, in the form
// that --store and --from accept. It names the store in messages and is volume.Options.Location. The
// endpoint is not part of it, because one bucket can be reached under several host names.
func URL(c *config.Config) string {
	switch s := c.Store; s.Backend {
	case "fs":
		return "fs:" + path.Clean(s.FS.Path) + "?prefix=" + s.Prefix
	case "s3":
		return "s3://" + bucket.JoinKey(s.S3.Bucket, s.Prefix)
	case "gcs":
		return "gs://" + bucket.JoinKey(s.GCS.Bucket, s.Prefix)
	case "azure":
		return "az://" + bucket.JoinKey(s.Azure.Account, s.Azure.Container, s.Prefix)
	default:
		return s.Backend + ":" + s.Prefix
	}
}

// withRemedy adds advice to an error about a missing directory.
func withRemedy(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; create the directory, or correct the path", err)
	}
	return err
}

// Close closes a store that implements [io.Closer].
func Close(s objstore.Store) error {
	if c, ok := s.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// FailFast decorates a store so that calls fail soon during an outage. The calls have the lowest
// priority at the concurrency limiter g. m and g may be nil.
func FailFast(s objstore.Store, m *metrics.Store, g *objstore.Limiter) objstore.Store {
	return objstore.Decorate(s, objstore.Options{
		Metrics: m, Gate: g, Priority: objstore.Housekeeping, Retry: objstore.RetryOptions{Patience: upload.StoreRetryTimeout},
	})
}

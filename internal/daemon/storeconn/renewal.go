package storeconn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/alert"
)

// replaceable is a store that can be swapped for another while it is in use. Calls in flight
// continue with the old store.
type replaceable struct {
	current atomic.Pointer[objstore.Store]
}

func newReplaceable(s objstore.Store) *replaceable {
	r := new(replaceable)
	r.current.Store(&s)
	return r
}

func (r *replaceable) store() objstore.Store { return *r.current.Load() }

func (r *replaceable) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	return r.store().Put(ctx, key, body, opts)
}

func (r *replaceable) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	return r.store().GetRange(ctx, key, off, n)
}

func (r *replaceable) Head(ctx context.Context, key string) (objstore.Info, error) {
	return r.store().Head(ctx, key)
}

func (r *replaceable) Delete(ctx context.Context, keys ...string) error {
	return r.store().Delete(ctx, keys...)
}

func (r *replaceable) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	return r.store().List(ctx, prefix, after, opts)
}

// Inspect implements objstore.Inspector.
func (r *replaceable) Inspect(ctx context.Context, prefix string) (warnings, unread []string) {
	if i, ok := backendOf(r).(objstore.Inspector); ok {
		return i.Inspect(ctx, prefix)
	}
	return nil, nil
}

// Close implements io.Closer.
func (r *replaceable) Close() error { return Close(r.store()) }

// learner is a store that can copy what another client of the same service has detected about that
// service.
type learner interface{ LearnFrom(objstore.Store) }

// Renew reopens the store with the credentials and certificates of c, and with the current content
// of the files that c names. If the new credentials cannot be verified, the old store stays in use.
// Renew does nothing for a directory store.
//
// The new client inherits what the old one has detected about the service. The probed features,
// which decide how uploads are verified, are valid only for a client with that knowledge.
func (a *Conn) Renew(ctx context.Context, c *config.Config) error {
	bare, ok := a.bare.(*replaceable)
	if c.Store.Backend == "fs" || !ok {
		return nil
	}
	next, _, err := Open(ctx, c, NoVolume, a.log)
	if err != nil {
		return err
	}
	if l, ok := next.(learner); ok {
		l.LearnFrom(opened(bare.store()))
	}
	if err := VerifyCredentials(ctx, next, bare.store(), a.prefix); err != nil {
		return errors.Join(fmt.Errorf("store %s: %w", a.Location, err), Close(next))
	}
	old := bare.current.Swap(&next)
	return Close(*old) // does not abort calls in flight
}

const (
	// fileCheckInterval is the time between two checks of the files that the settings name.
	fileCheckInterval = 5 * time.Second
	// fileRetryChecks is the number of checks after which a file that did not work is tried again:
	// the store may have been unreachable, or may accept a new key only after a while.
	fileRetryChecks = 12
)

// WatchFiles reopens the store when a file that the settings name has changed. It holds reloading
// meanwhile, so that it never undoes a reload. Credentials that only the environment names are read
// again when the store refuses the old ones.
func (a *Conn) WatchFiles(ctx context.Context, settings func() *config.Config, reloading sync.Locker) {
	a.watchFiles(ctx, settings, reloading, fileCheckInterval)
}

func (a *Conn) watchFiles(ctx context.Context, settings func() *config.Config, reloading sync.Locker, interval time.Duration) {
	seen := a.files
	failed := false
	for n, tick := 1, time.Tick(interval); ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		now := fileVersions(settings())
		changed := !slices.Equal(now, seen)
		if retry := failed && n%fileRetryChecks == 0; !changed && !retry {
			continue
		}
		reloading.Lock()
		err := a.Renew(ctx, settings())
		reloading.Unlock()
		seen = now
		failed = err != nil
		switch {
		case err == nil:
			alert.Clear(a.log, "store files")
			a.log.Info("reloaded a changed file that the store settings refer to", "store", a.Location)
		case changed && ctx.Err() == nil:
			a.log.Warn("a file that the store settings refer to has changed but cannot be used; tierfs keeps the old content and retries", "err", err, alert.Ongoing("store files"))
		}
	}
}

// fileVersions returns a string for each file that the settings name. The string changes when the
// file does.
func fileVersions(c *config.Config) (versions []string) {
	for _, name := range []string{c.Store.CAFile, c.Store.GCS.CredentialsFile} {
		var st unix.Stat_t
		if name != "" {
			_ = unix.Stat(name, &st) // a missing file is a version, too
		}
		versions = append(versions, fmt.Sprint(name, st.Ino, st.Size, st.Mtim))
	}
	return versions
}

// backendOf returns the client of the service behind a mount's bare store, or nil while there is none.
func backendOf(bare objstore.Store) objstore.Store {
	if r, ok := bare.(*replaceable); ok {
		return opened(r.store())
	}
	return bare
}

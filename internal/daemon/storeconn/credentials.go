package storeconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Errors of Verify. Each wraps the store's own error as well.
var (
	// ErrCredentialsRejected means that the new settings are wrong.
	ErrCredentialsRejected = errors.New("the new store settings do not work")
	// ErrCredentialsUnverified means that the store is unreachable, so the new settings may be right or wrong.
	ErrCredentialsUnverified = errors.New("the new store settings cannot be verified, because the store is unreachable")
)

// credentialsReadTimeout bounds the check of read access.
const credentialsReadTimeout = 10 * time.Second

// VerifyCredentials returns nil if next may replace current. Both are bare clients of one store.
//
// next must pass [objstore.Probe] below prefix. Read access is enough if current fails the probe
// as well, so that a mount with read-only credentials can rotate them.
func VerifyCredentials(ctx context.Context, next, current objstore.Store, prefix string) error {
	_, err := objstore.Probe(ctx, next, prefix)
	if err == nil || ctx.Err() != nil {
		return err
	}
	_, currentErr := objstore.Probe(ctx, current, prefix)
	switch {
	case currentErr != nil && checkRead(ctx, next, prefix) == nil:
		return nil
	case currentErr != nil && objstore.Retryable(err):
		return fmt.Errorf("%w: %w", ErrCredentialsUnverified, err)
	}
	return fmt.Errorf("%w: %w", ErrCredentialsRejected, err)
}

// VerifyAccess returns nil if the store of the settings can be read. It writes nothing.
func VerifyAccess(ctx context.Context, c *config.Config, log *slog.Logger) error {
	s, location, err := Open(ctx, c, ReadOnly, log)
	if err != nil {
		return err
	}

	err = checkRead(ctx, s, c.Store.Prefix)
	if err != nil {
		err = fmt.Errorf("store %s: %w: %w", location, ErrCredentialsRejected, err)
	}
	return errors.Join(err, Close(s))
}

// checkRead lists the objects below prefix, and reads the first one.
func checkRead(ctx context.Context, s objstore.Store, prefix string) error {
	ctx, cancel := context.WithTimeout(ctx, credentialsReadTimeout)
	defer cancel()
	s = objstore.WithRetry(s, objstore.RetryOptions{Patience: time.Second})
	page, err := s.List(ctx, strings.TrimPrefix(strings.TrimSuffix(prefix, "/")+"/", "/"), "", objstore.ListOptions{})
	if err == nil && len(page.Objects) > 0 {
		_, err = s.Head(ctx, page.Objects[0].Key)
	}
	return err
}

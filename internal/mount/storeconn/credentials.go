package storeconn

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tierfs/tierfs/objstore"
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
	case currentErr != nil && canRead(ctx, next, prefix):
		return nil
	case currentErr != nil && objstore.Retryable(err):
		return fmt.Errorf("%w: %w", ErrCredentialsUnverified, err)
	}
	return fmt.Errorf("%w: %w", ErrCredentialsRejected, err)
}

// canRead reports whether s can list the objects below prefix, and read the first one.
func canRead(ctx context.Context, s objstore.Store, prefix string) bool {
	ctx, cancel := context.WithTimeout(ctx, credentialsReadTimeout)
	defer cancel()
	s = objstore.WithRetry(s, objstore.RetryOptions{Patience: time.Second})
	page, err := s.List(ctx, strings.TrimPrefix(strings.TrimSuffix(prefix, "/")+"/", "/"), "")
	if err == nil && len(page.Objects) > 0 {
		_, err = s.Head(ctx, page.Objects[0].Key)
	}
	return err == nil
}

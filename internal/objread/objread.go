// Package objread reads objects of a store, or parts of them, into memory. The caller limits their size.
package objread

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/objstore"
)

// All reads a whole object of size bytes.
func All(ctx context.Context, s objstore.Store, key string, size int64) ([]byte, error) {
	return Range(ctx, s, key, 0, size)
}

// Range reads n bytes of an object from offset off, with one request. An error names the key and wraps that of the store.
func Range(ctx context.Context, s objstore.Store, key string, off, n int64) ([]byte, error) {
	r, err := s.GetRange(ctx, key, off, n)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", key, err)
	}
	b := make([]byte, n)
	_, err = io.ReadFull(r, b)
	if err = errors.Join(err, r.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", key, err)
	}
	return b, nil
}

package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// ReadSmall reads an object of unknown size, with a HEAD and a GET. It returns the result of the HEAD,
// and no bytes if the object is empty or has more than limit bytes.
func ReadSmall(ctx context.Context, s Store, key string, limit int64) (Info, []byte, error) {
	info, err := s.Head(ctx, key)
	if err != nil || info.Size <= 0 || info.Size > limit {
		return info, nil, err
	}
	b, err := ReadAll(ctx, s, key, info.Size)
	return info, b, err
}

// ReadAll reads a whole object of size bytes.
func ReadAll(ctx context.Context, s Store, key string, size int64) ([]byte, error) {
	return ReadRange(ctx, s, key, 0, size)
}

// ReadRange reads n bytes of an object from offset off, with one request. An error names the key and
// wraps the store's error.
func ReadRange(ctx context.Context, s Store, key string, off, n int64) ([]byte, error) {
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

package objstore

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"
)

// Clock returns the current time on the store's clock. It uploads a small object, reads its
// modification time and deletes it. The object is named like a probe's scratch object, so a later
// probe removes it after a crash.
func Clock(ctx context.Context, s Store, prefix string) (time.Time, error) {
	key := "probe-" + strings.ToLower(rand.Text())
	if prefix != "" {
		key = prefix + "/" + key
	}
	if _, err := s.Put(ctx, key, BytesBody([]byte("clock")), PutOptions{}); err != nil {
		return time.Time{}, err
	}
	info, err := s.Head(ctx, key)
	return info.Modified, errors.Join(err, s.Delete(ctx, key))
}

package clusterstate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

var (
	// ErrCorrupt reports a stored state that is damaged.
	ErrCorrupt = objstore.Fault(errors.New("corrupt or truncated cluster state"))
	// ErrNewer reports a stored state in a format version that this version does not know.
	ErrNewer = errors.New("the cluster state was written by a later version of tierfs; upgrade tierfs to read it")
)

var format = bucket.EnvelopeFormat{Version: 1, MaxStored: 64 << 20, MaxPlain: 512 << 20, Corrupt: ErrCorrupt, Newer: ErrNewer}

// decode fails with [ErrCorrupt] or [ErrNewer].
func decode(b []byte) (*State, error) {
	var s State
	if err := format.Decode(b, &s); err != nil {
		return nil, err
	}
	if s.Cluster == "" || slices.Contains(s.Earlier, nil) {
		return nil, fmt.Errorf("%w: no cluster id", ErrCorrupt)
	}
	return &s, nil
}

// Write replaces the saved state of a volume. Only the volume's owner may call it.
func Write(ctx context.Context, store *bucket.Bucket, prefix, volume string, s *State) error {
	key := bucket.ClusterStateKey(prefix, volume)
	metadata, err := s.metadata(ctx, store)
	if err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return format.PutWith(ctx, store, key, s, metadata)
}

// Read returns the saved state of one volume, or nil if it has none. If the object is unusable, the
// error wraps [ErrCorrupt] or [ErrNewer].
func Read(ctx context.Context, store *bucket.Bucket, prefix, volume string) (*State, error) {
	return read(ctx, store, bucket.ClusterStateKey(prefix, volume), 0)
}

func read(ctx context.Context, store *bucket.Bucket, key string, size int64) (*State, error) {
	s, err := bucket.GetEnvelope(ctx, format, store, key, size, decode)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return s, nil
}

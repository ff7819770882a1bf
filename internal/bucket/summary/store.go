package summary

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Dir is the key directory, below the prefix, of all summaries. It is not a valid name of a volume,
// so versions without summaries ignore it.
//
// The summaries have a directory of their own for two reasons. `tierfs gc` of 0.3.0 refuses a volume
// that has an unknown object. And one LIST here names all volumes, whereas a listing of the prefix
// needs one request after another to skip each large volume.
const Dir = "_status"

// suffix keeps the summary of a volume named "owner" from resembling an owner object.
const suffix = ".summary"

// Key returns the key of a volume's summary.
func Key(prefix, volume string) string { return bucket.JoinKey(prefix, Dir, volume+suffix) }

// Write creates or replaces the summary of a volume. Only the owner of a name may write under it.
func Write(ctx context.Context, store *bucket.Bucket, prefix, volume string, s *Summary) error {
	return format.Put(ctx, store, Key(prefix, volume), s)
}

// List returns the summaries under a prefix, by the name of their volume.
func List(ctx context.Context, store objstore.Store, prefix string) (map[string]objstore.Info, error) {
	dir := bucket.JoinKey(prefix, Dir) + "/"
	listed := map[string]objstore.Info{}
	err := objstore.EachPage(ctx, store, dir, func(page []objstore.Info) error {
		for _, o := range page {
			if volume, ok := strings.CutSuffix(o.Key[len(dir):], suffix); ok && bucket.ValidName(volume) {
				listed[volume] = o
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the status summaries: %w", err)
	}
	return listed, nil
}

// Read reads a listed summary. If the object is unusable, the error wraps [ErrCorrupt], [ErrNewer] or
// codec.ErrKey.
func Read(ctx context.Context, store *bucket.Bucket, listed objstore.Info) (*Summary, error) {
	s, err := bucket.GetEnvelope(ctx, format, store, listed.Key, listed.Size, decode)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", listed.Key, err)
	}
	return s, nil
}

// IsUnusable reports whether an error of [Read] concerns only that object.
func IsUnusable(err error) bool {
	return objstore.IsObjectFault(err) || errors.Is(err, ErrNewer) || errors.Is(err, codec.ErrKey)
}

package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// SidecarFiles returns the sidecar files of an upload as the broker may see them, by suffix. It returns
// none if their object is missing or damaged, because an index without its transaction index would hide that.
func (s Segment) SidecarFiles(ctx context.Context, store *bucket.Bucket) (map[string][]byte, error) {
	files, err := s.uploadedSidecars(ctx, store)
	if err == nil {
		files, err = s.ServedSidecars(files)
	}
	if objstore.IsObjectFault(err) || errors.Is(err, ErrSidecar) {
		return nil, nil
	}
	return files, err
}

// IndexFiles returns those of [Segment.SidecarFiles] that must match the segment. The broker deletes a
// producer snapshot when it likes.
func (s Segment) IndexFiles(ctx context.Context, store *bucket.Bucket) (map[string][]byte, error) {
	files, err := s.SidecarFiles(ctx, store)
	for suffix := range files {
		if !strings.HasSuffix(suffix, "index") {
			delete(files, suffix)
		}
	}
	return files, err
}

// uploadedSidecars reads the sidecar object, or the object of each file for an upload in the old format.
func (s Segment) uploadedSidecars(ctx context.Context, store *bucket.Bucket) (map[string][]byte, error) {
	files := map[string][]byte{}
	for o, err := range bucket.PagerOf(store, s.Stem+".").Objects(ctx) {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", s.Stem, err)
		}
		suffix := strings.TrimPrefix(o.Key, s.Stem)
		kind, _, _ := bucket.ParseSharedSuffix(suffix)
		if kind == bucket.KindRef || kind == bucket.KindDeletionNotice || kind == bucket.KindBad {
			continue
		}
		if suffix == bucket.LogSuffix || o.Size == 0 || o.Size > MaxSidecarSize {
			continue
		}

		content, err := s.ReadSidecar(ctx, store, suffix, o.Size)
		if err != nil {
			return nil, err
		}
		if suffix == bucket.SidecarSuffix {
			return ParseSidecar(content)
		}
		files[suffix] = content
	}
	return files, nil
}

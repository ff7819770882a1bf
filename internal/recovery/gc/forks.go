package gc

import (
	"context"
	"errors"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// maxSearchedDirs bounds [survey.findNamesakes], because a bucket may also contain unrelated data.
const maxSearchedDirs = 1000

// findNamesakes searches the bucket, level by level, for directories with the name of a removed volume.
// A fork that reads only private objects leaves no other trace.
func (s *survey) findNamesakes(ctx context.Context) (found []string, err error) {
	dirs := []string{""}
	for i := 0; i < min(len(dirs), maxSearchedDirs); i++ {
		names, err := s.prefixesBelow(ctx, dirs[i])
		if err != nil && !errors.Is(err, objstore.ErrAuth) { // the credentials may be for some prefixes only
			return nil, err
		}

		for _, name := range names {
			dir := bucket.JoinKey(dirs[i], name)
			if name == "" || objstore.CheckKey(bucket.OwnerKey("", dir)) != nil { // tierfs cannot have written it
				continue
			}
			dirs = append(dirs, dir)
			if slices.ContainsFunc(s.volumes, func(v *removal) bool { return v.Name == name }) {
				found = append(found, dir)
			}
		}
	}
	return found, nil
}

// prefixesBelow returns the names in a directory, unless it has only the objects of a volume or of groups.
func (s *survey) prefixesBelow(ctx context.Context, dir string) ([]string, error) {
	if path.Base(dir) == bucket.SharedDir {
		return nil, nil
	}
	if dir != "" {
		_, err := s.Store.Head(ctx, bucket.OwnerKey("", dir))
		if !errors.Is(err, objstore.ErrNotFound) {
			return nil, unlessUnreadable(err)
		}
	}
	return subDirectories(ctx, s.Store, dir)
}

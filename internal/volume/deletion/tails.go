package deletion

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// backupKeys returns the keys of the volume's tail indexes, followed by those of their packs and of
// the packs that have no index. The backup of an earlier volume of the name is not among them.
func (c *Collector) backupKeys(ctx context.Context, v Drained, listed []objstore.Info) (keys []string, other string, err error) {
	foreign := map[tail.Location]bool{}
	for _, o := range listed {
		at, isIndex := tail.ParseIndexKey(o.Key)
		if !isIndex {
			continue
		}
		switch x, err := at.ReadIndex(ctx, c.opt.Store, o.Size); {
		case err == nil && x.Volume == v.ID, errors.Is(err, objstore.ErrNotFound):
			keys = append(keys, o.Key)
		case err == nil, objstore.IsObjectFault(err), errors.Is(err, tail.ErrNewer):
			foreign[at] = true
			other = o.Key
		default:
			return nil, "", err
		}
	}
	for _, o := range listed {
		if at, _, isPack := tail.ParsePackKey(o.Key); isPack && !foreign[at] {
			keys = append(keys, o.Key)
		}
	}
	return keys, other, nil
}

// isBackup reports whether a key is that of a tail index or a pack below the volume's name.
func (v Drained) isBackup(key string) bool {
	at, ok := tail.ParseIndexKey(key)
	if !ok {
		at, _, ok = tail.ParsePackKey(key)
	}
	return ok && at.Dir == bucket.JoinKey(v.Prefix, v.Name)
}

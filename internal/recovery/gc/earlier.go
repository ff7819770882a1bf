package gc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// earlier describes the volumes that had a name before its current owner. Each has left its last
// heartbeat, because a mount deletes only those of its own disk.
type earlier struct {
	heartbeats []object
	// last is the last of these volumes. Its Until separates the times of their objects from those of
	// the current volume.
	last catalog.Predecessor
	// directories are the incarnations of their partition manifests; see [earlier.narrow].
	directories map[marker.Incarnation]bool
}

// findEarlier returns nil if the store shows no earlier volume of the name.
func findEarlier(ctx context.Context, s objstore.Store, v *catalog.Volume, own *ownObjects) (*earlier, error) {
	e := &earlier{}
	for _, o := range own.heartbeats {
		if v.Owner.Volume == "" || o.key == bucket.HeartbeatKey("", own.dir, v.Owner.Epoch) {
			continue
		}
		_, heartbeat, err := readHeartbeat(ctx, s, o.key)
		if err != nil {
			return nil, err
		}
		if p, ok := v.Predecessor(heartbeat, o.stored); ok {
			e.heartbeats = append(e.heartbeats, o)
			e.last = e.last.Later(p)
		}
	}
	if len(e.heartbeats) == 0 {
		return nil, nil
	}
	return e, nil
}

// readHeartbeat returns zero values for a heartbeat that is missing, and no content for a damaged one.
func readHeartbeat(ctx context.Context, s objstore.Store, key string) (objstore.Info, bucket.Heartbeat, error) {
	info, b, err := objstore.ReadSmall(ctx, s, key, bucket.MaxOwnerSize)
	var heartbeat bucket.Heartbeat
	if json.Unmarshal(b, &heartbeat) != nil {
		heartbeat = bucket.Heartbeat{}
	}
	return info, heartbeat, unlessUnreadable(err)
}

// wrote reports whether a reference under the volume's name is an earlier volume's. current is the
// id of the volume that has the name now. References in the old format have no id.
func (e *earlier) wrote(r *reference, current string) bool {
	if r.by.ID != "" {
		return r.by.ID != current
	}
	return !r.stored.After(e.last.Until)
}

// narrow reduces the objects below the volume's name to those of the earlier volumes. It refuses the
// removal unless the current volume has written its manifests since it took the name: only these say
// which of the earlier objects it has adopted, as a restore does.
func (e *earlier) narrow(ctx context.Context, s *survey) error {
	v := s.volumes[0]
	own := v.own
	current, err := bucket.ReadManifest[bucket.VolumeManifest](ctx, s.Store, objstore.Info{Key: bucket.VolumeManifestKey("", own.dir)})
	if unlessUnreadable(err) != nil && !errors.Is(err, bucket.ErrNewerManifest) {
		return err
	}
	if err != nil || !v.ManifestTime().After(e.last.Until) {
		s.refuse(fmt.Errorf("%w: the current volume %s has written no manifest under this prefix yet; mount it, "+
			"and run the command again after housekeeping.manifest_upload_interval", ErrUndecided, v.Name))
	}
	isCurrent := func(o object, inc marker.Incarnation) bool {
		return o.stored.After(e.last.Until) || current.Partitions[inc.String()] != ""
	}
	own.private = slices.DeleteFunc(own.private, func(o object) bool {
		_, k := own.parse(o)
		return isCurrent(o, k.Incarnation)
	})
	e.directories = map[marker.Incarnation]bool{}
	own.manifests = slices.DeleteFunc(own.manifests, func(o object) bool {
		// The current volume never adopts the final manifest of another volume id.
		_, final := bucket.ParseFinalManifestKey("", own.dir, o.key)
		if _, history := bucket.ParseHistoryKey("", own.dir, o.key); final || history {
			return o.stored.After(e.last.Until)
		}
		inc, err := marker.ParseIncarnation(strings.TrimPrefix(path.Base(o.key), "manifest-"))
		e.directories[inc] = err == nil && !isCurrent(o, inc)
		return !e.directories[inc]
	})
	e.narrowTails(v)
	own.heartbeats, own.owner = e.heartbeats, nil
	return nil
}

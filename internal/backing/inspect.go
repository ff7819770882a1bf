package backing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/brokeruser"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// Incarnations scans the markers in a backing directory. It returns the incarnations that they
// refer to, each with the path of one such marker, and whether any marker is that of a shared object.
// It does not depend on .tierfs.
func Incarnations(ctx context.Context, root int) (named map[marker.Incarnation]string, shared bool, err error) {
	named = map[marker.Incarnation]string{}
	err = walk(ctx, root, "", func(dir int, at string, entries []os.DirEntry) error {
		for _, e := range entries {
			_, remote := VisibleOfRemote(e.Name())
			_, uploaded := VisibleOfUploaded(e.Name())
			isMarker := remote || uploaded
			if !e.Type().IsRegular() || !isMarker {
				continue
			}
			rec, err := marker.Read(dir, e.Name())
			if err != nil {
				continue
			}
			shared = shared || rec.Shared()
			if named[rec.Incarnation] == "" {
				named[rec.Incarnation] = path.Join(at, e.Name())
			}
		}
		return nil
	})
	return named, shared, err
}

// IdentityOf returns the identity of the volume in a backing directory. ok is true if the identity
// file exists and is valid.
func IdentityOf(root int) (id Identity, ok bool, err error) {
	state, err := OpenState(root)
	if os.IsNotExist(err) {
		return id, false, nil
	}
	if err != nil {
		return id, false, fmt.Errorf("%s: %w", StateDir, err)
	}
	defer state.Close() // read-only
	return id, state.ReadJSON(VolumeFile, &id) == nil && id.Valid(), nil
}

// BrokerRootAttr returns the attributes of a backing directory as the next mount will show them to
// the broker. known is false if the directory is restricted and the saved attributes are lost.
func BrokerRootAttr(root int) (a RootAttr, known bool, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(root, &st); err != nil {
		return a, false, fmt.Errorf("stat the backing directory: %w", err)
	}
	own := RootAttr{Mode: st.Mode & 0o7777, UID: st.Uid, GID: st.Gid}
	restricted := own == RootAttr{Mode: restrictedMode}
	state, err := OpenState(root)
	if err != nil {
		return own, !restricted, nil
	}
	defer state.Close() // read-only
	handedBack := state.dir < 0 && !restricted
	if handedBack || state.ReadJSON(RootFile, &a) != nil {
		return own, !restricted, nil
	}
	a, err = WithOwnerChanges(root, a)
	return a, true, err
}

// OwnerOf returns the owner that the broker sees for a backing directory, or for a directory in it.
func OwnerOf(dir int) (linux.Owner, error) {
	owner, err := brokeruser.OwnerOf(dir)
	if err != nil || owner.UID != 0 {
		return owner, err
	}
	a, _, err := BrokerRootAttr(dir) // it may be a restricted root
	saved := linux.NewOwner(a.UID, a.GID, a.Mode)
	saved.Also = owner.Also
	return saved, err
}

// ReadAsOwner reads a file at a path relative to dir, provided that the directory's owner or the
// broker's user could. It is for content that leaves the directory, or that the broker will read.
func ReadAsOwner(dir int, name string, limit int64) ([]byte, error) {
	owner, err := OwnerOf(dir)
	if err != nil {
		return nil, err
	}
	content, err := owner.ReadFile(dir, name, limit)

	// Kafka creates its checkpoints empty, before any file shows which user it runs as.
	var st unix.Stat_t
	if errors.Is(err, linux.ErrPrivate) && linux.Stat(dir, name, &st) == nil && st.Size == 0 {
		return []byte{}, nil
	}
	return content, err
}

// ReadOptional is [ReadAsOwner] for one of the broker's files. It returns nil if there is none.
func ReadOptional(dir int, name string) ([]byte, error) {
	b, err := ReadAsOwner(dir, name, MaxCheckpoint)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	return b, err
}

// SaveAndRestrict saves the attributes that the next mount shows to the broker, and then calls
// [RestrictAccess]. .tierfs must not be packed.
func SaveAndRestrict(root int, a RootAttr) error {
	state, err := durable.Mkdir(root, StateDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	if err := WriteJSON(state, RootFile, a); err != nil {
		return err
	}
	return RestrictAccess(root)
}

package source

import (
	"context"
	"fmt"
	"os"
	"path"

	"github.com/tierfs/tierfs/marker"
)

// Incarnations scans the markers in a backing directory. It returns the incarnations that they
// refer to, each with the path of one such marker, and the format version that the markers require.
// It does not depend on .tierfs.
func Incarnations(ctx context.Context, root int) (map[marker.Incarnation]string, FormatVersion, error) {
	named, format := map[marker.Incarnation]string{}, BaseFormat
	err := walk(ctx, root, "", func(dir int, at string, entries []os.DirEntry) error {
		for _, e := range entries {
			_, remote := VisibleOfRemote(e.Name())
			_, uploaded := VisibleOfUploaded(e.Name())
			if !e.Type().IsRegular() || !remote && !uploaded {
				continue
			}
			rec, err := marker.Read(dir, e.Name())
			if err != nil {
				continue
			}
			format = max(format, RequiredFormat(rec))
			if named[rec.Incarnation] == "" {
				named[rec.Incarnation] = path.Join(at, e.Name())
			}
		}
		return nil
	})
	return named, format, err
}

// SaveRootAttr records, for the next mount, the owner and mode that the broker saw at the root. It
// is used when that record is lost, and does nothing unless the backing directory is restricted.
// state is a descriptor of the volume's .tierfs.
func SaveRootAttr(root, state int, a RootAttr) error {
	restricted, err := isRestricted(root)
	if err != nil || !restricted {
		return err
	}
	return WriteJSON(state, RootFile, a)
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

// ReadRootAttr reads the root's attributes as the last mount recorded them.
func ReadRootAttr(root int, into *RootAttr) error {
	state, err := OpenState(root)
	if err != nil {
		return err
	}
	defer state.Close() // read-only
	return state.ReadJSON(RootFile, into)
}

package source

import (
	"context"
	"fmt"
	"os"
	"path"

	"github.com/tierfs/tierfs/marker"
)

// Incarnations returns those that the records of a source's segments name, with the path of a segment that does, and the form that the records need. It needs nothing of
// .tierfs. root is a descriptor of the source's directory below.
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

// SaveRootAttr notes for the next mount what owner and mode a broker saw at the root of a closed source of which that is lost. state is a
// descriptor of the volume's .tierfs.
func SaveRootAttr(root, state int, a RootAttr) error {
	restricted, err := isRestricted(root)
	if err != nil || !restricted {
		return err
	}
	return WriteJSON(state, RootFile, a)
}

// IdentityOf returns who the volume of a source is. ok: the file is there and whole.
func IdentityOf(root int) (id Identity, ok bool, err error) {
	state, err := OpenState(root)
	if os.IsNotExist(err) {
		return id, false, nil
	}
	if err != nil {
		return id, false, fmt.Errorf("%s: %w", StateDir, err)
	}
	defer state.Close() // only read from
	return id, state.ReadJSON(VolumeFile, &id) == nil && id.Valid(), nil
}

// ReadRootAttr reads what the last mount has noted of the root's attributes.
func ReadRootAttr(root int, into *RootAttr) error {
	state, err := OpenState(root)
	if err != nil {
		return err
	}
	defer state.Close() // only read from
	return state.ReadJSON(RootFile, into)
}

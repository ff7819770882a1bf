package sweep

import (
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// parse describes a listed upload of the directory. ok is false for any other objects. The claims
// of a shared folder count as one upload without an id.
func (dir directory) parse(listed bucket.ListedUpload) (u bucket.Upload, ok bool) {
	if dir.shared {
		k, isShared := listed.Shared()
		u.Record = marker.Marker{Start: k.Start, LogHash: k.Digest, UploadID: k.Upload}
		ok = isShared
	} else {
		k, isPrivate := listed.Private(dir.name)
		u.Record = marker.Marker{Incarnation: k.Incarnation, Start: k.Start, UploadID: k.Upload}
		ok = isPrivate && !within(k.Path, backing.StateDir)
	}
	u.Name = listed.Stem.Name()
	u.Prefix = strings.TrimSuffix(string(listed.Stem), "/"+u.Name)
	for _, o := range listed.Objects {
		if dir.shared && o.Kind == 0 {
			continue
		}
		u.Suffixes = append(u.Suffixes, o.Suffix)
		u.Sizes = append(u.Sizes, o.Size)
		if o.Modified.After(u.Newest) {
			u.Newest = o.Modified
		}
	}
	return u, ok && len(u.Suffixes) > 0
}

// hasObjects reports whether the listed upload has all the given objects, with the right sizes.
func hasObjects(u bucket.Upload, objects []remote.Object) bool {
	return !slices.ContainsFunc(objects, func(o remote.Object) bool {
		i := slices.Index(u.Suffixes, o.Suffix)
		return i < 0 || !o.Fits(u.Sizes[i])
	})
}

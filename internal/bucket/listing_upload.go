package bucket

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// ListedUpload is what a listing shows of one upload: its objects, references and marks. The claims of a
// folder count as one upload. Any other object is an Upload of its own, with an empty Stem.
type ListedUpload struct {
	Stem    Stem
	Objects []ListedObject // in the order of their keys
}

// ListedObject is a listed object of a [ListedUpload].
type ListedObject struct {
	objstore.Info
	Suffix string       // the part of the key that follows the stem
	Kind   SharedKind   // 0 for a sidecar file that is stored by itself, and for an unknown object
	RefID  marker.RefID // set only for a reference
}

// Uploads returns the remaining objects, grouped by upload. An error is the last element. An upload
// is not returned if its objects may continue on a page that could not be read.
func (p *Pager) Uploads(ctx context.Context) iter.Seq2[ListedUpload, error] {
	return func(yield func(ListedUpload, error) bool) {
		var u ListedUpload
		for o, err := range p.Objects(ctx) {
			if err != nil {
				yield(ListedUpload{}, err)
				return
			}
			suffix, ok := strings.CutPrefix(o.Key, string(u.Stem))
			if u.Stem == "" || !ok || !strings.HasPrefix(suffix, ".") {
				if len(u.Objects) > 0 && !yield(u, nil) {
					return
				}
				u = ListedUpload{Stem: StemOf(o.Key)}
			}
			kind, refID := u.Stem.KindOf(o.Key)
			u.Objects = append(u.Objects, ListedObject{o, o.Key[len(u.Stem):], kind, refID})
		}
		if len(u.Objects) > 0 {
			yield(u, nil)
		}
	}
}

// Shared returns what the keys say about an upload in the folder of a group. Kind is Claim for the
// claims, and else Log. ok is false if the objects are not in such a folder.
func (u ListedUpload) Shared() (k SharedObject, ok bool) {
	key := u.Stem.Log()
	if u.Has(KindClaim) {
		key = u.Find(KindClaim).Key
	}
	return ParseSharedKey(SharedDirOf(key), key)
}

// Private returns what the keys say about a private upload of the volume with the key prefix dir.
// ok is false for any other objects.
func (u ListedUpload) Private(dir string) (k Stored, ok bool) {
	return ParseKey(dir, u.Stem.Log())
}

// Find returns the first object of a kind, or the zero value.
func (u ListedUpload) Find(kind SharedKind) ListedObject {
	if i := slices.IndexFunc(u.Objects, func(o ListedObject) bool { return o.Kind == kind }); i >= 0 {
		return u.Objects[i]
	}
	return ListedObject{}
}

// Has reports whether the upload has an object of a kind.
func (u ListedUpload) Has(kind SharedKind) bool { return u.Find(kind).Key != "" }

// All returns the objects of a kind.
func (u ListedUpload) All(kind SharedKind) []ListedObject {
	return slices.DeleteFunc(slices.Clone(u.Objects), func(o ListedObject) bool { return o.Kind != kind })
}

package listing

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Upload is what a listing shows of one upload: its objects, references and marks. The claims of a
// folder count as one upload. Any other object is an Upload of its own, with an empty Stem.
type Upload struct {
	Stem    sharekey.Stem
	Objects []Object // in the order of their keys
}

// Object is a listed object of an [Upload].
type Object struct {
	objstore.Info
	Suffix string        // the part of the key that follows the stem
	Kind   sharekey.Kind // 0 for a sidecar file that is stored by itself, and for an unknown object
	RefID  marker.RefID  // set only for a reference
}

// Uploads returns the remaining objects, grouped by upload. An error is the last element. An upload
// is not returned if its objects may continue on a page that could not be read.
func (p *Pager) Uploads(ctx context.Context) iter.Seq2[Upload, error] {
	return func(yield func(Upload, error) bool) {
		var u Upload
		for o, err := range p.Objects(ctx) {
			if err != nil {
				yield(Upload{}, err)
				return
			}
			suffix, ok := strings.CutPrefix(o.Key, string(u.Stem))
			if u.Stem == "" || !ok || !strings.HasPrefix(suffix, ".") {
				if len(u.Objects) > 0 && !yield(u, nil) {
					return
				}
				u = Upload{Stem: sharekey.StemOf(o.Key)}
			}
			kind, refID := u.Stem.KindOf(o.Key)
			u.Objects = append(u.Objects, Object{o, o.Key[len(u.Stem):], kind, refID})
		}
		if len(u.Objects) > 0 {
			yield(u, nil)
		}
	}
}

// Shared returns what the keys say about an upload in the folder of a group. Kind is Claim for the
// claims, and else Log. ok is false if the objects are not in such a folder.
func (u Upload) Shared() (k sharekey.Key, ok bool) {
	key := u.Stem.Log()
	if u.Has(sharekey.Claim) {
		key = u.Find(sharekey.Claim).Key
	}
	return sharekey.ParseKey(sharekey.DirOf(key), key)
}

// Private returns what the keys say about a private upload of the volume with the key prefix dir.
// ok is false for any other objects.
func (u Upload) Private(dir string) (k storefmt.Stored, ok bool) {
	return storefmt.ParseKey(dir, u.Stem.Log())
}

// Find returns the first object of a kind, or the zero value.
func (u Upload) Find(kind sharekey.Kind) Object {
	if i := slices.IndexFunc(u.Objects, func(o Object) bool { return o.Kind == kind }); i >= 0 {
		return u.Objects[i]
	}
	return Object{}
}

// Has reports whether the upload has an object of a kind.
func (u Upload) Has(kind sharekey.Kind) bool { return u.Find(kind).Key != "" }

// All returns the objects of a kind.
func (u Upload) All(kind sharekey.Kind) []Object {
	return slices.DeleteFunc(slices.Clone(u.Objects), func(o Object) bool { return o.Kind != kind })
}

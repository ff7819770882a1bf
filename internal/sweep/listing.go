package sweep

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// listing reads the uploads below a directory of keys in the order of their stems.
type listing struct {
	store     objstore.Store
	dir       directory
	after     string // the last key that was read
	seen      func(key string)
	exhausted func() bool // no further request may be made; nil: any number

	page  []objstore.Info
	begun bool
	more  bool          // there are further pages
	next  source.Upload // the one that is being read; without a name if there is none
}

// errBudget: the listing has more, and no further request may be made.
var errBudget = errors.New("the request budget is used up")

// read returns the next upload. ok is false at the end of the listing. An upload whose objects may go on behind the last page that
// could be read is not returned.
func (l *listing) read(ctx context.Context) (u source.Upload, ok bool, err error) {
	for {
		for len(l.page) > 0 {
			o := l.page[0]
			next, suffix, isUpload := l.parse(o.Key)
			if isUpload && l.next.Name != "" && !l.continues(o.Key) {
				break // that one is whole
			}
			l.page, l.after = l.page[1:], o.Key
			if l.seen != nil {
				l.seen(o.Key)
			}
			if isUpload {
				l.add(o, next, suffix)
			}
		}
		if len(l.page) == 0 && (!l.begun || l.more) {
			if err := l.fetch(ctx); err != nil {
				return u, false, err
			}
			continue
		}
		u, l.next = l.next, source.Upload{}
		return u, u.Name != "", nil
	}
}

// continues reports whether a key is of the upload that is being read.
func (l *listing) continues(key string) bool {
	rest, ok := strings.CutPrefix(key, l.next.Prefix)
	return ok && strings.HasPrefix(rest, "/"+l.next.Name+".")
}

// parse returns the upload that an object belongs to, without its objects, and the suffix of the key. Claims of shared folders count as an upload without an id.
func (l *listing) parse(key string) (u source.Upload, suffix string, ok bool) {
	name := key[strings.LastIndexByte(key, '/')+1:]
	if l.dir.shared {
		k, ok := share.ParseKey(l.dir.name, key)
		id, _, _ := strings.Cut(name, ".")
		return source.Upload{
			Prefix: string(k.Folder), Name: id, Record: marker.Record{Start: k.Start, LogHash: k.Digest, UploadID: k.Upload},
		}, name[len(id):], ok
	}
	k, ok := source.ParseKey(l.dir.name, key)
	if !ok || strings.HasPrefix(k.Path+"/", source.StateDir+"/") {
		return u, "", false
	}
	if l.next.Name != "" && l.continues(key) {
		return u, k.Suffix, true
	}
	return source.Upload{
		Prefix: k.RegistrationPrefix(l.dir.name), Name: strings.TrimSuffix(name, k.Suffix),
		Record: marker.Record{Incarnation: k.Incarnation, Start: k.Start, UploadID: k.Upload},
	}, k.Suffix, true
}

func (l *listing) add(o objstore.Info, next source.Upload, suffix string) {
	if l.next.Name == "" {
		l.next = next
	}
	l.next.Suffixes, l.next.Sizes = append(l.next.Suffixes, suffix), append(l.next.Sizes, o.Size)
	if o.Modified.After(l.next.Newest) {
		l.next.Newest = o.Modified
	}
}

// fetch gets the next page.
func (l *listing) fetch(ctx context.Context) error {
	if l.exhausted != nil && l.exhausted() {
		return errBudget
	}
	page, err := objstore.NextPage(ctx, l.store, l.dir.name+"/", l.after)
	if err != nil {
		return err
	}
	l.page, l.more, l.begun = page.Objects, page.More, true
	return nil
}

// hasObjects reports whether an upload has every object of a record.
func hasObjects(u source.Upload, objects []remote.Object) bool {
	return !slices.ContainsFunc(objects, func(o remote.Object) bool {
		i := slices.Index(u.Suffixes, o.Suffix)
		return i < 0 || !o.Fits(u.Sizes[i])
	})
}

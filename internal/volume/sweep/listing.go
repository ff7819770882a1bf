package sweep

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// listing iterates over the uploads in a key directory, in the order of their stems.
type listing struct {
	store     objstore.Store
	dir       directory
	after     string // the last key that was read
	seen      func(key string)
	exhausted func() bool // reports whether the request budget is used up; nil for no limit

	page  []objstore.Info
	begun bool
	more  bool            // there are further pages
	next  storefmt.Upload // the upload being read; its Name is empty if there is none
}

// errBudget reports that work remains but the request budget is used up.
var errBudget = errors.New("the request budget is used up")

// read returns the next upload. ok is false at the end of the listing. An upload is not returned if
// its objects may continue on a page that could not be read.
func (l *listing) read(ctx context.Context) (u storefmt.Upload, ok bool, err error) {
	for {
		for len(l.page) > 0 {
			o := l.page[0]
			next, suffix, isUpload := l.parse(o.Key)
			if isUpload && l.next.Name != "" && !l.continues(o.Key) {
				break // l.next is complete
			}
			l.page = l.page[1:]
			l.after = o.Key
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
		u, l.next = l.next, storefmt.Upload{}
		return u, u.Name != "", nil
	}
}

// continues reports whether key belongs to the upload that is being read.
func (l *listing) continues(key string) bool {
	rest, ok := strings.CutPrefix(key, l.next.Prefix)
	return ok && strings.HasPrefix(rest, "/"+l.next.Name+".")
}

// parse returns the upload that key belongs to, without its objects, and the suffix of the key. The
// claims of a shared folder count as one upload without an id.
func (l *listing) parse(key string) (u storefmt.Upload, suffix string, ok bool) {
	name := key[strings.LastIndexByte(key, '/')+1:]
	if l.dir.shared {
		k, ok := sharekey.ParseKey(l.dir.name, key)
		id, _, _ := strings.Cut(name, ".")
		return storefmt.Upload{
			Prefix: string(k.Folder), Name: id, Record: marker.Marker{Start: k.Start, LogHash: k.Digest, UploadID: k.Upload},
		}, name[len(id):], ok
	}
	k, ok := storefmt.ParseKey(l.dir.name, key)
	if !ok || strings.HasPrefix(k.Path+"/", backing.StateDir+"/") {
		return u, "", false
	}
	if l.next.Name != "" && l.continues(key) {
		return u, k.Suffix, true
	}
	return storefmt.Upload{
		Prefix: k.RegistrationPrefix(l.dir.name), Name: strings.TrimSuffix(name, k.Suffix),
		Record: marker.Marker{Incarnation: k.Incarnation, Start: k.Start, UploadID: k.Upload},
	}, k.Suffix, true
}

func (l *listing) add(o objstore.Info, next storefmt.Upload, suffix string) {
	if l.next.Name == "" {
		l.next = next
	}
	l.next.Suffixes = append(l.next.Suffixes, suffix)
	l.next.Sizes = append(l.next.Sizes, o.Size)
	if o.Modified.After(l.next.Newest) {
		l.next.Newest = o.Modified
	}
}

// fetch requests the next page.
func (l *listing) fetch(ctx context.Context) error {
	if l.exhausted != nil && l.exhausted() {
		return errBudget
	}
	page, err := objstore.NextPage(ctx, l.store, l.dir.name+"/", l.after)
	if err != nil {
		return err
	}
	l.page = page.Objects
	l.more = page.More
	l.begun = true
	return nil
}

// hasObjects reports whether the listed upload has all the given objects, with the right sizes.
func hasObjects(u storefmt.Upload, objects []remote.Object) bool {
	return !slices.ContainsFunc(objects, func(o remote.Object) bool {
		i := slices.Index(u.Suffixes, o.Suffix)
		return i < 0 || !o.Fits(u.Sizes[i])
	})
}

package bucket_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// pages is a store that lists its keys in small pages, and counts the requests.
type pages struct {
	objstore.Store
	keys     []string
	size     int
	requests int
}

func newPages(size int, keys ...string) *pages {
	return &pages{keys: slices.Sorted(slices.Values(keys)), size: size}
}

func (s *pages) List(_ context.Context, prefix, after string, _ objstore.ListOptions) (page objstore.Page, err error) {
	s.requests++
	for _, key := range s.keys {
		switch {
		case key <= after || !strings.HasPrefix(key, prefix):
		case len(page.Objects) == s.size:
			page.More = true
		default:
			page.Objects = append(page.Objects, objstore.Info{Key: key})
		}
	}
	return page, nil
}

var (
	folder  = bucket.FolderOf("p/_shared/c/t-0", 40, marker.Digest{1})
	shared  = folder.Upload(7)
	private = bucket.Stem("p/v/t-0/" + marker.Incarnation{1}.String() + "/00000000000000000040-0000000000000008")
	claims  = bucket.Stem(folder + "/claim")
)

// An upload stays whole wherever a page ends, and whatever foreign keys sort between its objects.
func TestUploads(t *testing.T) {
	keys := []string{
		string(folder) + "/", string(shared), shared.Ref(1), shared.Ref(2), shared.Notice(3), shared.Bad(), shared.Log(),
		shared.Log() + "/.DS_Store", shared.Sidecar(), string(claims) + ".1", string(claims) + ".2", string(claims) + ".log",
		"p/v/.DS_Store", "p/v/.tierfs/manifest", "p/v/notes.1", "p/v/notes.2", string(private) + ".index", private.Log(),
	}
	type summary struct {
		stem            bucket.Stem
		kinds           string
		shared, private bool
	}
	kinds := func(all ...bucket.SharedKind) string { return fmt.Sprint(all) }
	foreign := summary{kinds: kinds(0)}
	want := []summary{
		foreign, foreign,
		{shared, kinds(bucket.KindRef, bucket.KindRef, bucket.KindDeletionNotice, bucket.KindBad, bucket.KindLog, 0, bucket.KindSidecar), true, false},
		{claims, kinds(bucket.KindClaim, bucket.KindClaim, 0), true, false},
		foreign, foreign, foreign, foreign,
		{private, kinds(0, bucket.KindLog), false, true},
	}
	for size := 1; size <= len(keys); size++ {
		var got []summary
		for u, err := range bucket.PagerBelow(newPages(size, keys...), "p").Uploads(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			var all []bucket.SharedKind
			for _, o := range u.Objects {
				all = append(all, o.Kind)
			}
			_, isShared := u.Shared()
			_, isPrivate := u.Private("p/v")
			got = append(got, summary{u.Stem, kinds(all...), isShared, isPrivate})
		}
		if !slices.Equal(got, want) {
			t.Errorf("pages of %d: %v", size, got)
		}
	}
}

// Without its references, an upload would be taken for an orphan.
func TestIncompleteUploadIsWithheld(t *testing.T) {
	s := newPages(1, shared.Bad(), shared.Ref(0xff<<56))
	list := bucket.PagerOf(s, "")
	list.BeforeRequest = func() error {
		if s.requests > 0 {
			return objstore.ErrTransient
		}
		return nil
	}
	var errs []error
	for _, err := range list.Uploads(t.Context()) {
		errs = append(errs, err)
	}
	if len(errs) != 1 || !errors.Is(errs[0], objstore.ErrTransient) {
		t.Error(errs)
	}
}

func TestDirectories(t *testing.T) {
	s := newPages(2, "p/a-b/1", "p/a/1", "p/a/2", "p/a/3", "p/a/4", "p/a/5", "p/a0/1", "p/file", "q/c/1")
	names, err := bucket.PagerBelow(s, "p").Directories(t.Context())
	if err != nil || !slices.Equal(names, []string{"a", "a-b", "a0"}) || s.requests != 2 {
		t.Errorf("%q, %v, %d requests", names, err, s.requests)
	}
}

func TestFind(t *testing.T) {
	s := newPages(2, "a1", "a3", "b1", "b2", "b3", "b4", "c1")
	list := bucket.PagerOf(s, "")
	for _, key := range []string{"a1", "a1", "a2", "a3", "c1", "d1"} {
		if _, ok, err := list.Find(t.Context(), key); err != nil || ok != slices.Contains(s.keys, key) {
			t.Errorf("%s: %v, %v", key, ok, err)
		}
	}
	if s.requests != 2 {
		t.Errorf("%d requests", s.requests)
	}
}

func TestBounds(t *testing.T) {
	s := newPages(2, "a", "b", "c1", "c2", "c3", "c4", "d", "e", "f", "g")
	list := bucket.Pager{Store: s, After: "a", Before: "e", Skip: func(key string) string {
		if key[0] == 'c' {
			return "c9"
		}
		return ""
	}}
	var keys []string
	err := list.Each(t.Context(), func(o objstore.Info) { keys = append(keys, o.Key) })
	if err != nil || !slices.Equal(keys, []string{"b", "d"}) || s.requests != 2 {
		t.Errorf("%q, %v, %d requests", keys, err, s.requests)
	}
}

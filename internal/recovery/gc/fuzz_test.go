package gc

import (
	"context"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// oneObject is a store that lists one object, whose key may be invalid.
type oneObject struct {
	objstore.Store
	info objstore.Info
}

func (s oneObject) List(context.Context, string, string, objstore.ListOptions) (objstore.Page, error) {
	return objstore.Page{Objects: []objstore.Info{s.info}}, nil
}

// Any key is classified, and a key with a tool's usual ending is never taken for one of tierfs.
func FuzzKeys(f *testing.F) {
	const (
		private = "t-0/01000000000000000000000000000000/00000000000000000000-0000000000000007"
		shared  = "c/t-0/00000000000000000000-01000000000000000000000000000000/0000000000000007"
	)
	for _, key := range []string{"", "owner", ".tierfs/alive-1", ".tierfs/", private + ".log", shared + ".log", shared + ".0000000000000001.ref", "c/members/", "c/members/p/a"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		for _, ending := range []string{"", "/", "/.DS_Store"} {
			own, s := ownObjects{dir: "p/a"}, sharedObjects{members: map[string][]string{}}
			taken := own.add(object{key: "p/a/" + key + ending})
			store := oneObject{info: objstore.Info{Key: "p/_shared/" + key + ending, Size: int64(len(strings.Trim(ending, "/")))}}
			if err := s.list(t.Context(), Options{Store: bucket.Plain(store)}, "p/_shared/", false); err != nil {
				t.Fatal(err)
			}
			if ending != "" && (taken || len(s.foreign) != 1) {
				t.Errorf("%q is taken for an object of tierfs", key+ending)
			}
		}
	})
}

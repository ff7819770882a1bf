package sim

import (
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
)

// delimited returns the objects and the directories directly below a prefix. It sets More if they do
// not fit in a page. The caller must hold s.mu.
func (s *Store) delimited(prefix string) (page objstore.Page) {
	for from := prefix; len(page.Objects) <= objstore.PageSize; {
		key := s.firstKey(from)
		if key == "" || !strings.HasPrefix(key, prefix) {
			return page
		}
		o := s.objects[key]
		entry := objstore.Info{Key: key, Size: int64(len(o.data)), Modified: o.modified}
		from = key + "\x00"
		if name, _, nested := strings.Cut(key[len(prefix):], "/"); nested {
			entry = objstore.Info{Key: prefix + name + "/"}
			from = prefix + name + "0" // '0' follows '/'
		}
		page.Objects = append(page.Objects, entry)
	}
	return objstore.Page{More: true}
}

// firstKey returns the lowest key that is not below from, or "".
func (s *Store) firstKey(from string) string {
	for key := range s.keysFrom(from) {
		if _, exists := s.objects[key]; exists {
			return key
		}
	}
	return ""
}

package main

import (
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/human"
)

// namedOthers is how many names of other volumes the status shows.
const namedOthers = 8

// sharedWith describes what a volume shares.
func sharedWith(s *admin.Shared) string {
	text := fmt.Sprintf("%s, %s", human.Quantity(s.Segments, "segment"), human.Size(s.Bytes))
	if s.SavedBytes > 0 {
		text += fmt.Sprintf(", which saves about %s in the store", human.Size(s.SavedBytes))
	}
	if s.Group == "" {
		return text + "; the settings no longer name a group"
	}
	text += "; group " + s.Group
	switch n := len(s.Others); {
	case n == 0:
		return text + ", with no other volume yet"
	case n > namedOthers:
		return text + fmt.Sprintf(", with %s and %s", strings.Join(s.Others[:namedOthers], ", "), human.Quantity(int64(n-namedOthers), "other volume"))
	}
	return text + ", with " + strings.Join(s.Others, ", ")
}

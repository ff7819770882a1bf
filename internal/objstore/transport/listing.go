package transport

import (
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
)

// DelimitedPage returns the entries of a complete response that have the prefix, in ascending order
// and each once. It modifies its argument.
func DelimitedPage(prefix string, entries []objstore.Info) objstore.Page {
	entries = slices.DeleteFunc(entries, func(o objstore.Info) bool {
		return o.Key == "" || !strings.HasPrefix(o.Key, prefix)
	})
	slices.SortFunc(entries, func(a, b objstore.Info) int { return strings.Compare(a.Key, b.Key) })
	entries = slices.CompactFunc(entries, func(a, b objstore.Info) bool { return a.Key == b.Key })
	return objstore.Page{Objects: entries}
}

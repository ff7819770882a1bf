// Package delimiter lets the caller of a store's List say that it needs only the names of the key
// directories directly below the prefix. The permission travels in the context, as a priority does,
// so it passes through every decorator, and a store that does not know it remains correct.
package delimiter

import (
	"context"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/objstore"
)

type key struct{}

// Allow returns a context with which a first page may have a single entry in place of all keys of a
// directory. That entry's key is the directory's, with the final slash. Some stores also report
// directories that have no keys.
func Allow(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Allowed reports whether a List with these arguments may use a delimiter. Stores differ in how they
// order and continue such a listing, so a backend uses its result only if that is complete.
func Allowed(ctx context.Context, after string) bool { return after == "" && ctx.Value(key{}) != nil }

// Sorted returns the entries of a complete response that have the prefix, in ascending order and each
// once. It modifies its argument.
func Sorted(prefix string, entries []objstore.Info) []objstore.Info {
	entries = slices.DeleteFunc(entries, func(o objstore.Info) bool {
		return o.Key == "" || !strings.HasPrefix(o.Key, prefix)
	})
	slices.SortFunc(entries, func(a, b objstore.Info) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(entries, func(a, b objstore.Info) bool { return a.Key == b.Key })
}

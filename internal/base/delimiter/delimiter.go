// Package delimiter lets the caller of a store's List say that it needs only the names of the key
// directories directly below the prefix. The permission travels in the context, as a priority does,
// so it passes through every decorator, and a store that does not know it remains correct.
package delimiter

import "context"

type key struct{}

// Allow returns a context with which a first page may have a single entry in place of all keys of a
// directory. That entry's key is the directory's, with the final slash. Some stores also report
// directories that have no keys.
func Allow(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Allowed reports whether a List with these arguments may use a delimiter. Stores differ in how they
// order and continue such a listing, so a backend uses its result only if that is complete.
func Allowed(ctx context.Context, after string) bool { return after == "" && ctx.Value(key{}) != nil }

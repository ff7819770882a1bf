package transport

import "github.com/tierfs/tierfs/internal/objstore"

// Touches reports whether a bucket rule for keys that begin with below matches any key in the
// directory prefix. An empty prefix is the whole bucket.
func Touches(rulePrefix, prefix string) bool {
	return objstore.LifecycleRule{Prefix: rulePrefix}.Touches(prefix)
}

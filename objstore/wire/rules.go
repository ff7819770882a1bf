package wire

import "strings"

// Touches reports whether a bucket rule for keys that begin with below matches any key in the
// directory prefix. An empty prefix is the whole bucket.
func Touches(below, prefix string) bool {
	dir := strings.TrimPrefix(prefix+"/", "/")
	return strings.HasPrefix(below, dir) || strings.HasPrefix(dir, below)
}

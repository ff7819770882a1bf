//go:build !crashpoints

package crashpoint

import "io"

// Hook returns nil: a release build cannot be told to crash.
func Hook([]string, io.Writer, int) func(step string) { return nil }

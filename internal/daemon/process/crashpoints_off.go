//go:build !crashpoints

package process

import "io"

// crashHook returns nil: a release build cannot be told to crash.
func crashHook([]string, io.Writer, int) func(step string) { return nil }

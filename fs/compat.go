package fs

// This file keeps released names working.

// GathersWrites is a released name.
//
// Deprecated: Use [UsesWritebackCache].
func GathersWrites(reply []byte) bool {
	return UsesWritebackCache(reply)
}

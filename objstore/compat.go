package objstore

// This file keeps released names working.

// WithLeft is a released name.
//
// Deprecated: Use [WithRemainingKeys].
func WithLeft(err error, keys []string) error {
	return WithRemainingKeys(err, keys)
}

// Left is a released name.
//
// Deprecated: Use [RemainingKeys].
func Left(err error, keys []string) []string {
	return RemainingKeys(err, keys)
}

// WithGate is a released name.
//
// Deprecated: Use [WithLimiter].
func WithGate(s Store, g *Limiter, p Priority) Store {
	return WithLimiter(s, g, p)
}

// Gate is a released name.
//
// Deprecated: Use [Limiter].
type Gate = Limiter

// Right is a released name.
//
// Deprecated: Use [Permission].
type Right = Permission

// RightPut is a released name.
//
// Deprecated: Use [PermissionPut].
const RightPut = PermissionPut

// RightGet is a released name.
//
// Deprecated: Use [PermissionGet].
const RightGet = PermissionGet

// RightList is a released name.
//
// Deprecated: Use [PermissionList].
const RightList = PermissionList

// RightDelete is a released name.
//
// Deprecated: Use [PermissionDelete].
const RightDelete = PermissionDelete

// RightNamer is a released name.
//
// Deprecated: Use [PermissionNamer].
type RightNamer = PermissionNamer

// Pressed is a released name.
//
// Deprecated: Use [DiskPressure].
const Pressed = DiskPressure

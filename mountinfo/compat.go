package mountinfo

// This file keeps released names working.

// Left is a released name.
//
// Deprecated: Use [RemainingCopy].
func Left(m Mount) (Copy, bool, error) {
	return RemainingCopy(m)
}

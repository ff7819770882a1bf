package sim

import "github.com/tierfs/tierfs/objstore"

// This file keeps released names working.

// Weather is a released name.
//
// Deprecated: Use [Faults].
type Weather = Faults

// Behind is a released name.
//
// Deprecated: Use [WithFaults].
func Behind(s objstore.Store, w Faults) objstore.Store {
	return WithFaults(s, w)
}

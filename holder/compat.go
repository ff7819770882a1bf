package holder

// This file keeps released names working.

// ErrNoHolder is a released name.
//
// Deprecated: Use [ErrNoSupervisor].
var ErrNoHolder = ErrNoSupervisor

package marker

// This file keeps released names working.

// HoldID is a released name.
//
// Deprecated: Use [RefID].
type HoldID = RefID

// NewHoldID is a released name.
//
// Deprecated: Use [NewRefID].
func NewHoldID() RefID {
	return NewRefID()
}

// ParseHoldID is a released name.
//
// Deprecated: Use [ParseRefID].
func ParseHoldID(s string) (RefID, error) {
	return ParseRefID(s)
}

// Own is a released name.
//
// Deprecated: Use [Marker.UniqueID].
func (r Marker) Own() UploadID {
	return r.UniqueID()
}

// FlagSums is a released name.
//
// Deprecated: Use [FlagBlockChecksums].
const FlagSums = FlagBlockChecksums

// FlagSide is a released name.
//
// Deprecated: Use [FlagSidecar].
const FlagSide = FlagSidecar

// Record is a released name.
//
// Deprecated: Use [Marker].
type Record = Marker

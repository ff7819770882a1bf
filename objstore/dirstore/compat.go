package dirstore

import "context"

// This file keeps released names working.

// Place is a released name.
//
// Deprecated: Use [PathStore].
type Place = PathStore

// Look is a released name.
//
// Deprecated: Use [PathStore.Check].
func (p *PathStore) Look(ctx context.Context) error {
	return p.Check(ctx)
}

// Found is a released name.
//
// Deprecated: Use [Candidate].
type Found = Candidate

// Signed is a released name.
//
// Deprecated: Use [Candidate.HasSentinel].
func (f Candidate) Signed() bool {
	return f.HasSentinel()
}

// Tried is a released name.
//
// Deprecated: Use [Candidate.WasOpened].
func (f Candidate) Tried() bool {
	return f.WasOpened()
}

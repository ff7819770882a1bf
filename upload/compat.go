package upload

import (
	"context"

	"github.com/tierfs/tierfs/tier"
)

// This file keeps released names working.

// Patience is a released name.
//
// Deprecated: Use [StoreRetryTimeout].
const Patience = StoreRetryTimeout

// Housekept is a released name.
//
// Deprecated: Use [HousekeepingResult].
type Housekept = HousekeepingResult

// Housekept is a released name.
//
// Deprecated: Use [Background.HousekeepingResult].
func (b *Background) Housekept() HousekeepingResult {
	return b.HousekeepingResult()
}

// FloorRate is a released name.
//
// Deprecated: Use [MinRate].
func FloorRate(bandwidth int64, concurrency int) int64 {
	return MinRate(bandwidth, concurrency)
}

// ReasonTurn is a released name.
//
// Deprecated: Use [ReasonStaggered].
const ReasonTurn = ReasonStaggered

// BringBackOptions is a released name.
//
// Deprecated: Use [RehydrateOptions].
type BringBackOptions = RehydrateOptions

// BroughtBack is a released name.
//
// Deprecated: Use [RehydrateResult].
type BroughtBack = RehydrateResult

// NoRoomError is a released name.
//
// Deprecated: Use [NoSpaceError].
type NoRoomError = NoSpaceError

// BringBack is a released name.
//
// Deprecated: Use [Background.Rehydrate].
func (b *Background) BringBack(ctx context.Context, o RehydrateOptions) (RehydrateResult, error) {
	return b.Rehydrate(ctx, o)
}

// Stay is a released name.
//
// Deprecated: Use [LocalRetention].
type Stay = LocalRetention

// Stays is a released name.
//
// Deprecated: Use [Background.LocalRetentions].
func (b *Background) Stays(p *tier.Partition, all []Segment) []*LocalRetention {
	return b.LocalRetentions(p, all)
}

package upload

import (
	"context"

	"github.com/tierfs/tierfs/internal/volume/segments"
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

// MinRate returns the rate in bytes per second below which an upload used to count as hung.
//
// Deprecated: Uploads fail only after a time without progress.
func MinRate(bandwidth int64, concurrency int) int64 {
	floor := int64((baseConcurrency << 20) / max(concurrency, baseConcurrency))
	if bandwidth <= 0 || bandwidth == Unlimited {
		return floor
	}
	return max(1, min(floor, bandwidth/int64(2*max(concurrency, 1))))
}

// FloorRate is a released name.
//
// Deprecated: See [MinRate].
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
func (b *Background) Stays(p *segments.Partition, all []Segment) []*LocalRetention {
	return b.LocalRetentions(p, all)
}

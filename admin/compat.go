package admin

import "context"

// This file keeps released names working.

// Holder is a released name.
//
// Deprecated: Use [Supervisor].
type Holder = Supervisor

// PlantRequest is a released name.
//
// Deprecated: Use [SeedRequest].
type PlantRequest = SeedRequest

// PlantResult is a released name.
//
// Deprecated: Use [SeedResult].
type PlantResult = SeedResult

// Planted is a released name.
//
// Deprecated: Use [SeededPartition].
type Planted = SeededPartition

// Plant is a released name.
//
// Deprecated: Use [Client.Seed].
func (c *Client) Plant(ctx context.Context, request SeedRequest, progress func(Progress)) (SeedResult, error) {
	return c.Seed(ctx, request, progress)
}

// Planter is a released name.
//
// Deprecated: Use [Seeder].
type Planter = Seeder

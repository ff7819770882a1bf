package ctl

import (
	"context"
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/status"
)

// Ownership is the outcome of [TakeOwnership].
type Ownership struct {
	Before status.Status
	// Taken is set if the mount has become the owner. It may be set together with an error.
	Taken bool
	// ForkLocation is the store of the new volume if the volume was forked, and otherwise empty.
	ForkLocation string
}

// TakeOwnership makes a mount the owner of its volume, unless it already is. If the request lacks
// the volume's name, TakeOwnership calls confirm, which returns the name that the operator has
// typed. mayFork is set if taking ownership may fork the volume.
func TakeOwnership(
	ctx context.Context, c *admin.Client, request admin.OwnRequest, confirm func(s status.Status, mayFork bool) (string, error),
) (Ownership, error) {
	before, err := c.Status(ctx, false)
	result := Ownership{Before: before}
	if err != nil || before.Owner {
		return result, err
	}
	if request.Volume == "" {
		mayFork := strings.Contains(before.OwnerWhy, backing.ErrLocation.Error()) && strings.Contains(before.OwnerWhy, "fork")
		request.Volume, err = confirm(before, mayFork)
		if err != nil {
			return result, err
		}
	}
	if err := c.TakeOwnership(ctx, request); err != nil {
		return result, fmt.Errorf("%s: %w", before.Mountpoint, err)
	}
	result.Taken = true
	after, err := c.Status(ctx, false)
	if err != nil {
		return result, fmt.Errorf("%s: find out whether the volume was forked: %w", before.Mountpoint, err)
	}
	if after.Volume != before.Volume { // only a fork changes the id
		result.ForkLocation = after.Store.Location
	}
	return result, nil
}

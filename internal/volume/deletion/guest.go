package deletion

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
)

// LeaveAsGuest precedes [Collector.Drain]. It leaves the groups of other clusters, in which the
// volume only has the references of attached segments. What else such a group contains is not the
// volume's concern, even if no member is left.
func (c *Collector) LeaveAsGuest(ctx context.Context, groups []string) (err error) {
	last := map[string]bool{}
	for _, dir := range slices.Compact(slices.Sorted(slices.Values(groups))) {
		last[dir], err = c.opt.Group.Leave(ctx, dir)
		if err != nil {
			return fmt.Errorf("leave the group %s: %w", dir, err)
		}
	}
	c.lastGuest.Store(&last)
	return nil
}

// wasLastMember reports whether the group of a shared upload has no member left.
func (c *Collector) wasLastMember(upload bucket.Stem) bool {
	if guest := c.lastGuest.Load(); guest != nil {
		if last, ok := (*guest)[bucket.SharedDirOf(string(upload))]; ok {
			return last
		}
	}
	return c.lastMember.Load()
}

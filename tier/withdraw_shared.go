package tier

import (
	"context"
	"fmt"
	"time"
)

// A volume that withdraws cannot wait the 20 minutes that the deletion of a shared object takes. While others are in its group it only gives back its
// holds, and their sweeps delete what nobody needs. The last one takes all steps with leavingWait between them: the long waits are for volumes that
// adopt an object at that moment, with old listings.

const leavingWait = 10 * time.Millisecond

// leftGroups are the groups that a volume has left, by their directories of keys.
type leftGroups struct {
	empty  []string // it was their last member
	others bool     // there is one in which volumes stay
}

// leaveGroups takes the volume out of the groups with which it has shared.
func (v *Volume) leaveGroups(ctx context.Context) (left leftGroups, err error) {
	shared := v.Stored().Shared()
	if shared == nil || v.isClone() { // a clone is no member
		return left, nil
	}
	for _, dir := range shared.Dirs {
		switch last, err := v.group.Leave(ctx, dir); {
		case err != nil:
			return left, fmt.Errorf("leave the group %s: %w", dir, err)
		case last:
			left.empty = append(left.empty, dir)
		default:
			left.others = true
		}
	}
	v.lastMember.Store(!left.others)
	return left, nil
}

// leftInGroups names something among the shared objects that no sweep will delete, or returns "". The volume has released all that it knows.
func (v *Volume) leftInGroups(ctx context.Context, groups leftGroups) (string, error) {
	for _, dir := range groups.empty {
		if left, err := v.group.Tidy(ctx, dir); left != "" || err != nil {
			return left, err
		}
	}
	if groups.others && !v.Housekeeping().Taken.IsZero() {
		return "any references to shared objects from before the change of ownership", nil
	}
	return "", nil
}

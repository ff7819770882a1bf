package tier

import (
	"context"
	"fmt"
)

// A volume that withdraws cannot wait the 20 minutes that the deletion of a shared object takes. While others are in its group it only gives back its
// holds, and their sweeps delete what nobody needs. The last one takes all steps without the waits, which are for other members with old listings.

// leaveGroups takes the volume out of the groups with which it has shared, and returns their directories of keys.
func (v *Volume) leaveGroups(ctx context.Context) (dirs []string, err error) {
	shared := v.Stored().Shared()
	if shared == nil {
		return nil, nil
	}
	lastOfAll := true
	for _, dir := range shared.Dirs {
		last, err := v.group.Leave(ctx, dir)
		if err != nil {
			return nil, fmt.Errorf("leave the group %s: %w", dir, err)
		}
		lastOfAll = lastOfAll && last
	}
	v.lastMember.Store(lastOfAll)
	return shared.Dirs, nil
}

// leftInGroups names something among the shared objects that no sweep will delete, or returns "". The volume has released all that it knows.
func (v *Volume) leftInGroups(ctx context.Context, dirs []string) (string, error) {
	if !v.lastMember.Load() {
		if len(dirs) > 0 && !v.Housekeeping().Taken.IsZero() {
			return "any holds on shared objects from before the volume was taken over", nil
		}
		return "", nil
	}
	for _, dir := range dirs {
		if left, err := v.group.Tidy(ctx, dir); left != "" || err != nil {
			return left, err
		}
	}
	return "", nil
}

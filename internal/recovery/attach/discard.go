package attach

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// DiscardByID removes those directories of a prepared plan that no broker has opened. It takes the
// plan from the confirmations. mounts is as for [Run].
func DiscardByID(ctx context.Context, target Target, mounts []Mount, id string) error {
	return target.reach(ctx, mounts, func(ctx context.Context, mounts []Mount, set mountSet) error {
		return discardByID(ctx, target, mounts, set, id)
	})
}

func discardByID(ctx context.Context, target Target, mounts []Mount, set mountSet, id string) error {
	plans, err := earlierPlans(ctx, target.Stores, mounts, func(p *attachplan.Plan) bool { return p.ID == id })
	if err != nil {
		return err
	}
	if len(plans) == 0 {
		return fmt.Errorf("no running mount of the target cluster has confirmed plan %s in the last 7 days; check the id and the store, "+
			"or restart the brokers, which removes all unused directories", id)
	}
	e := newExecution(target, plans[0])
	if _, err := e.survey(ctx, true); err != nil {
		return err
	}
	if err := e.verify(ctx); err != nil { // waits until the brokers have opened the created topics
		return err
	}
	if len(e.unsettled) > 0 {
		return fmt.Errorf("nothing was discarded, because plan %s has created %s, whose directories a broker may still open; "+
			"finish that attach, or delete those topics", id, listSome(slices.Sorted(maps.Keys(e.unsettled)), ", "))
	}
	return set.discard(ctx, e.plan)
}

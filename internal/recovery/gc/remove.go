package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/human"
)

// Request is an operator's request to remove a volume or a cluster.
type Request struct {
	Target
	Location string // names the store in errors
	// Delete is set if the objects are to be deleted. Otherwise the plan is only shown.
	Delete bool
	// Show is called with the plan before anything is deleted, unless the plan is refused.
	Show func(*Plan)
	// ConfirmGone returns nil if the operator confirms that the volumes' disks are permanently gone.
	// It is called only if the store cannot tell.
	ConfirmGone func() error
}

// Remove plans the removal of a volume or a cluster, and carries it out if the request says so.
// It returns the plan and the result of [Plan.Run].
func Remove(ctx context.Context, o Options, r Request) (plan *Plan, shared int, err error) {
	plan, err = Prepare(ctx, o, r.Target)
	switch {
	case errors.Is(err, ErrNothingToRemove):
		return nil, 0, fmt.Errorf("%s: %w; `tierfs gc --from STORE` lists the volumes", r.Location, err)
	case err != nil:
		return nil, 0, err
	case plan.Refusal != nil:
		return nil, 0, fmt.Errorf("%s: %s; nothing is deleted: %w", r.Location, plan.Summary(), plan.Refusal)
	}
	r.Show(plan)
	if !r.Delete {
		return plan, 0, nil
	}
	if plan.State != Gone {
		if err := r.ConfirmGone(); err != nil {
			return nil, 0, err
		}
	}
	shared, err = plan.Run(ctx)
	if err != nil {
		return nil, 0, fmt.Errorf("%s is not completely deleted: %w", plan.Subject(), err)
	}
	return plan, shared, nil
}

// Subject names what the plan deletes, for messages.
func (p *Plan) Subject() string {
	switch {
	case p.Cluster != "":
		return "cluster " + p.Cluster
	case p.Earlier:
		return "the earlier volume " + p.Volume
	case p.Clone:
		return "the clone " + p.Volume
	}
	return "volume " + p.Volume
}

// Summary describes the objects of the plan in one line.
func (p *Plan) Summary() string {
	about := cmp.Or(p.Broker, "unknown broker")
	if p.Cluster != "" {
		about = human.Quantity(int64(len(p.Volumes)+len(p.Reformatted)), "volume")
	}
	objects := human.Quantity(p.Objects, "object")
	if p.SharedSegments > 0 {
		objects += " and " + human.Quantity(p.SharedSegments, "shared segment") + " that no other volume references"
	}
	if p.References > 0 {
		objects += ", and " + human.Quantity(p.References, "reference") + " to shared segments"
	}
	size := human.Size(p.Bytes + p.SharedBytes)
	return fmt.Sprintf("%s (%s): %s in %s, last written %s", p.Subject(), about, size, objects, humanize.Time(p.Seen))
}

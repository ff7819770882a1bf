package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/objstore"
)

// mountSet is how a run reaches the mounts of the target cluster.
type mountSet interface {
	// list returns the mounts whose confirmations may have an earlier plan.
	list(ctx context.Context, cluster *Cluster) ([]Mount, error)
	// prepare fails unless all directories of the plan are confirmed.
	prepare(ctx context.Context, plan *attachplan.Plan) error
	// discard removes the plan's directories that no broker has opened, even if ctx has ended.
	discard(ctx context.Context, plan *attachplan.Plan) error
}

// reach returns the given mounts on this machine, or all mounts of the cluster if none is given.
func (t Target) reach(mounts []Mount) mountSet {
	if len(mounts) > 0 {
		return localMounts{t, mounts}
	}
	return &remoteMounts{Target: t, asked: map[string][]*addressee{}}
}

// localMounts are reached through their control sockets.
type localMounts struct {
	Target
	mounts []Mount
}

func (l localMounts) list(_ context.Context, cluster *Cluster) ([]Mount, error) {
	return l.mounts, checkMounts(l.mounts, cluster)
}

func (l localMounts) prepare(ctx context.Context, plan *attachplan.Plan) error {
	_, err := Prepare(ctx, plan, l.mounts, func(done, total int64) { l.progress("preparing the directories", done, total) })
	return err
}

func (l localMounts) discard(ctx context.Context, plan *attachplan.Plan) error {
	return Abandon(ctx, plan, l.mounts)
}

// remoteMounts are reached through the mailboxes in their stores.
type remoteMounts struct {
	Target
	volumes []Mount                 // the result of list
	asked   map[string][]*addressee // by plan id, the mounts that may have seen its request
}

// list returns the running volumes, of any cluster. They have no Daemon and no Node.
func (r *remoteMounts) list(ctx context.Context, cluster *Cluster) ([]Mount, error) {
	for _, s := range r.Stores {
		c, err := s.catalog(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.URL, err)
		}
		for _, v := range c.Volumes() {
			if v.Running && !v.Clone() {
				r.volumes = append(r.volumes, Mount{Path: v.Name, Cluster: cluster.ID, Store: s.URL, Volume: v.Name})
			}
		}
	}
	return r.volumes, nil
}

// prepare spreads each broker's partitions over the log directories that the broker reports.
func (r *remoteMounts) prepare(ctx context.Context, plan *attachplan.Plan) error {
	request := &attachplan.Request{Plan: plan}
	var mounts []*addressee
	for _, node := range plan.Nodes() {
		dirs, err := r.Kafka.LogDirs(ctx, node)
		if err != nil {
			return fmt.Errorf("list the log directories of broker %d: %w", node, err)
		}
		if len(dirs) <= 1 {
			dirs = []string{""} // the paths differ if the broker is in a container
		}
		slices.Sort(dirs)
		names := make([][]string, len(dirs))
		for n, entry := range plan.ForNode(node) {
			names[n%len(dirs)] = append(names[n%len(dirs)], entry.Dir())
		}
		for i, dir := range dirs {
			if len(names[i]) > 0 {
				request.Shares = append(request.Shares, attachplan.Share{Address: attachplan.AddressOf(node, dir), Partitions: names[i]})
				mounts = append(mounts, &addressee{node: node, logDir: dir})
			}
		}
	}
	x := r.newExchange(plan.Target.Cluster, request, mounts)
	err := x.run(ctx)
	if x.posted {
		r.asked[plan.ID] = mounts
	}
	return err
}

func (r *remoteMounts) discard(ctx context.Context, plan *attachplan.Plan) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), stallTimeout)
		defer cancel()
	}
	mounts, err := r.concerned(ctx, plan)
	if err == nil && len(mounts) > 0 {
		x := r.newExchange(plan.Target.Cluster, &attachplan.Request{Discard: plan.ID}, mounts)
		x.exclusive = r.asked[plan.ID] == nil // the other command may be about to execute this plan
		err = x.run(ctx)
	}
	if err != nil {
		return fmt.Errorf("the unused directories of plan %s were not removed: %w", plan.ID, err)
	}
	return nil
}

// concerned returns the mounts that may have directories of a plan. It omits those of stopped
// brokers, which remove the directories when the broker starts.
func (r *remoteMounts) concerned(ctx context.Context, plan *attachplan.Plan) (mounts []*addressee, _ error) {
	for _, m := range r.asked[plan.ID] {
		if !m.silent {
			mounts = append(mounts, &addressee{node: m.node, logDir: m.logDir})
		}
	}
	for _, v := range r.volumes {
		s := r.Stores[slices.IndexFunc(r.Stores, func(s Store) bool { return s.URL == v.Store })]
		switch c, err := attachplan.Read(ctx, s.Store, s.Prefix, v.Volume, plan.ID); {
		case errors.Is(err, objstore.ErrNotFound):
		case err != nil:
			return nil, fmt.Errorf("%s: %w", s.URL, err)
		case !slices.ContainsFunc(mounts, func(m *addressee) bool { return m.is(c.Node, c.LogDir) }):
			mounts = append(mounts, &addressee{node: c.Node, logDir: c.LogDir})
		}
	}
	cluster, err := r.Kafka.Describe(ctx, []string{})
	if err != nil {
		return mounts, nil // a stopped broker is then reported as silent
	}
	return slices.DeleteFunc(mounts, func(m *addressee) bool {
		return !slices.ContainsFunc(cluster.Brokers, func(b Broker) bool { return b.Node == m.node })
	}), nil
}

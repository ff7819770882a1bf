package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// mountSet is how a run reaches the mounts of the target cluster.
type mountSet interface {
	// prepare fails unless all directories of the plan are confirmed.
	prepare(ctx context.Context, plan *attachplan.Plan) error
	// discard removes the plan's directories that no broker has opened, even if ctx has ended.
	discard(ctx context.Context, plan *attachplan.Plan) error
}

// reach calls f with the given mounts on this machine, or with all mounts of the cluster if none is
// given. In that case no other command uses them until f returns.
func (t Target) reach(ctx context.Context, local []Mount, f func(context.Context, []Mount, mountSet) error) error {
	cluster, mounts, err := t.findMounts(ctx, local)
	if err != nil {
		return err
	}
	if len(local) > 0 {
		return f(ctx, mounts, localMounts{t, mounts})
	}
	if err := t.checkMounted(cluster, mounts); err != nil {
		return err
	}
	return t.takeTurn(ctx, cluster.ID, func(ctx context.Context, own *turn) error {
		return f(ctx, mounts, &remoteMounts{Target: t, turn: own, volumes: mounts})
	})
}

// checkMounted fails if a broker of the cluster has none of the mounts.
func (t Target) checkMounted(cluster *Cluster, mounts []Mount) error {
	var lacking []string
	for _, b := range cluster.Brokers {
		if !slices.ContainsFunc(mounts, func(m Mount) bool { return m.Node == b.Node || m.Node == unknownNode }) {
			lacking = append(lacking, fmt.Sprint(b.Node))
		}
	}
	if lacking != nil {
		return fmt.Errorf("%s has no running mount of broker %s of cluster %s; check the prefix and --bootstrap-server, "+
			"name the store of the target's mounts with --target-store, or put the brokers on tierfs. "+
			"A directory that was just formatted again needs up to a minute", t.storeURLs(), listSome(lacking, ", "), cluster.ID)
	}
	return nil
}

// unknownNode is the node id of a volume that was formatted after its last claim and manifest.
const unknownNode = -1

// findMounts checks and returns the local mounts. If there are none, it returns the running volumes
// that may belong to the cluster, without a Daemon. The cluster has only the brokers that take new
// replicas, because no other needs a mount. findMounts changes nothing.
func (t Target) findMounts(ctx context.Context, local []Mount) (cluster *Cluster, mounts []Mount, err error) {
	cluster, err = t.Kafka.Describe(ctx, []string{})
	if err != nil {
		return nil, nil, err
	}
	cluster.Brokers = t.place(ctx, cluster).brokers
	if len(local) > 0 {
		return cluster, local, checkMounts(local, cluster)
	}
	for _, s := range t.Stores {
		// Only the manifest has the node id of a volume that was formatted after it was mounted.
		c, err := s.catalog(ctx, catalog.OfPartitions())
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", s.URL, err)
		}
		for _, v := range c.Volumes() {
			node, err := strconv.ParseInt(v.Node, 10, 32)
			if err != nil {
				node = unknownNode
			}
			if v.Running && !v.Clone() && (v.Cluster == "" || v.Cluster == cluster.ID) {
				mounts = append(mounts, Mount{Path: v.Name, Cluster: cluster.ID, Node: int32(node), Store: s.URL, Volume: v.Name})
			}
		}
	}
	return cluster, mounts, nil
}

func (t Target) storeURLs() string {
	var urls []string
	for _, s := range t.Stores {
		urls = append(urls, s.URL)
	}
	return strings.Join(urls, " or ")
}

// localMounts are reached through their control sockets.
type localMounts struct {
	Target
	mounts []Mount
}

func (l localMounts) prepare(ctx context.Context, plan *attachplan.Plan) error {
	_, err := Prepare(ctx, plan, l.mounts, func(done, total int64) {
		l.progress("preparing the directories", done, total)
	})
	return err
}

func (l localMounts) discard(ctx context.Context, plan *attachplan.Plan) error {
	return Abandon(ctx, plan, l.mounts)
}

// remoteMounts are reached through the mailboxes in their stores.
type remoteMounts struct {
	Target
	turn    *turn
	volumes []Mount
	asked   []*addressee // to prepare the plan of this run
}

// prepare spreads each broker's partitions over its usable log directories.
func (r *remoteMounts) prepare(ctx context.Context, plan *attachplan.Plan) error {
	request := &attachplan.Request{Plan: plan}
	for _, node := range plan.Nodes() {
		all, err := r.Kafka.LogDirs(ctx, node)
		if err != nil {
			return err
		}
		dirs := all.Usable()
		if len(dirs) == 0 {
			return unusableError(node, all)
		}
		if len(all) == 1 {
			dirs = []string{""} // the paths differ if the broker is in a container
		}
		names := make([][]string, len(dirs))
		for n, entry := range plan.ForNode(node) {
			names[n%len(dirs)] = append(names[n%len(dirs)], entry.Dir())
		}
		for i, dir := range dirs {
			if len(names[i]) > 0 {
				request.Shares = append(request.Shares, attachplan.Share{Address: attachplan.AddressOf(node, dir), Partitions: names[i]})
				r.asked = append(r.asked, &addressee{node: node, logDir: dir})
			}
		}
	}
	x := exchange{Target: r.Target, turn: r.turn, request: request, mounts: r.asked}
	return x.run(ctx)
}

func (r *remoteMounts) discard(ctx context.Context, plan *attachplan.Plan) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), stallTimeout)
		defer cancel()
	}
	mounts, err := r.concerned(ctx, plan)
	if err == nil && len(mounts) > 0 {
		x := exchange{Target: r.Target, turn: r.turn, request: &attachplan.Request{Discard: plan.ID}, mounts: mounts}
		err = x.run(ctx)
	}
	if err != nil {
		return fmt.Errorf("the unused directories of plan %s were not removed: %w", plan.ID, err)
	}
	return nil
}

// concerned returns the mounts that may have directories of a plan. It omits those of stopped
// brokers and offline log directories, which remove the directories when the broker starts.
func (r *remoteMounts) concerned(ctx context.Context, plan *attachplan.Plan) (mounts []*addressee, _ error) {
	for _, m := range r.asked {
		if m.last != nil && !m.silent {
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
		if !slices.ContainsFunc(cluster.Brokers, func(b Broker) bool { return b.Node == m.node }) {
			return true
		}
		dirs, _ := r.Kafka.LogDirs(ctx, m.node) // an offline directory is then reported as silent
		dir, _ := dirs.Find(m.logDir)
		return dir.Offline
	}), nil
}

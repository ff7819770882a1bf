package attach

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Daemon builds and removes the directories of a plan. [admin.Client] implements it.
type Daemon interface {
	PrepareAttach(ctx context.Context, request admin.AttachRequest, progress func(admin.Progress)) (admin.AttachResult, error)
	DiscardAttach(ctx context.Context, plan json.RawMessage) (admin.AttachResult, error)
}

// Mount is a log directory of the target cluster on this machine.
type Mount struct {
	Daemon
	Path    string
	Cluster string
	Node    int32
	Store   string // the URL of its store
	Volume  string // its name in that store
}

// OpenMounts connects to the daemons of mount points. The result is sorted by path.
func OpenMounts(ctx context.Context, runDir string, points []string) (mounts []Mount, err error) {
	for _, point := range points {
		client, subpath, err := admin.Connect(runDir, point)
		if err != nil {
			return nil, err
		}
		if subpath != "" {
			return nil, human.Usage(fmt.Errorf("%s is inside a mount; name the mount point itself", point))
		}
		status, err := client.Status(ctx, false)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", point, err)
		}
		about, err := kafka.ReadMountedMeta(point)
		if err != nil {
			return nil, err
		}
		node, err := strconv.ParseInt(kafka.NodeOf(about), 10, 32)
		if err != nil {
			return nil, fmt.Errorf("%s/%s has no node.id", point, bucket.MetaFile)
		}
		m := Mount{client, status.Mountpoint, about["cluster.id"], int32(node), status.Store.Location, status.VolumeName}
		if slices.ContainsFunc(mounts, func(other Mount) bool { return other.Path == m.Path }) {
			return nil, human.Usage(fmt.Errorf("%s is named twice", point))
		}
		mounts = append(mounts, m)
	}
	slices.SortFunc(mounts, func(a, b Mount) int { return strings.Compare(a.Path, b.Path) })
	return mounts, nil
}

// checkCluster fails if a mount belongs to another cluster.
func checkCluster(mounts []Mount, cluster string) error {
	for _, m := range mounts {
		if m.Cluster != cluster {
			return fmt.Errorf("%s belongs to cluster %s, but the target is cluster %s", m.Path, m.Cluster, cluster)
		}
	}
	return nil
}

// distribute returns the names of the directories that each mount gets. The usable mounts of one
// broker take turns, but a directory that exists stays where it is.
func distribute(plan *attachplan.Plan, mounts []Mount) ([][]string, error) {
	shares := make([][]string, len(mounts))
	byNode := map[int32][]int{}
	for i, m := range mounts {
		byNode[m.Node] = append(byNode[m.Node], i)
	}
	for node, own := range byNode {
		usable := slices.DeleteFunc(slices.Clone(own), func(i int) bool { return avoids(plan, mounts[i]) })
		for n, entry := range plan.ForNode(node) {
			if len(usable) == 0 {
				return nil, fmt.Errorf("%s was offline or cordoned when the plan was generated; name the other mounts of broker %d",
					mounts[own[0]].Path, node)
			}
			chosen := usable[n%len(usable)]
			for _, i := range own {
				if _, err := os.Lstat(filepath.Join(mounts[i].Path, entry.Dir())); err == nil {
					chosen = i
				}
			}
			shares[chosen] = append(shares[chosen], entry.Dir())
		}
	}
	return shares, nil
}

// MountResult is what one mount has done with the directories of a plan.
type MountResult struct {
	Mountpoint string `json:"mountpoint"`
	admin.AttachResult
}

// Prepare has the mounts build and confirm their directories of a plan, all at the same time. It
// fails unless every directory is confirmed, and the caller should then call [Discard]. progress
// gets the number of segments.
func Prepare(ctx context.Context, plan *attachplan.Plan, mounts []Mount, progress func(done, total int64)) ([]MountResult, error) {
	if err := checkCluster(mounts, plan.Target.Cluster); err != nil {
		return nil, err
	}
	content, err := json.Marshal(plan)
	if err != nil {
		return nil, err
	}
	shares, err := distribute(plan, mounts)
	if err != nil {
		return nil, err
	}
	results := make([]MountResult, len(mounts))
	errs := make([]error, len(mounts))
	reached := make([]admin.Progress, len(mounts))
	var mu sync.Mutex
	var group sync.WaitGroup
	for i, names := range shares {
		results[i] = (MountResult{mounts[i].Path, admin.AttachResult{Node: mounts[i].Node, Confirmed: true}})
		if len(names) == 0 {
			continue
		}
		group.Go(func() {
			result, err := mounts[i].PrepareAttach(ctx, admin.AttachRequest{Plan: content, Partitions: names}, func(at admin.Progress) {
				mu.Lock()
				defer mu.Unlock()
				reached[i] = at
				var done, total int64
				for _, one := range reached {
					done, total = done+one.Done, total+one.Total
				}
				progress(done, total)
			})
			if err == nil {
				err = refusals(result)
			}
			if err == nil && !result.Confirmed {
				err = errors.New("the mount has not confirmed its directories in the store")
			}
			results[i].AttachResult = result
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", mounts[i].Path, err)
			}
		})
	}
	group.Wait()
	return results, errors.Join(errs...)
}

// refusals returns an error that lists the refused partitions, or nil if there are none.
func refusals(result admin.AttachResult) error {
	var refused []string
	for _, p := range result.Partitions {
		if p.Refused != "" {
			refused = append(refused, p.Partition+": "+p.Refused)
		}
	}
	if refused == nil {
		return nil
	}
	return errors.New(listSome(refused, "; "))
}

// Discard has the mounts remove those directories of a plan that no broker has opened. It must not
// run while the plan's topics are being created.
func Discard(ctx context.Context, plan *attachplan.Plan, mounts []Mount) (results []MountResult, _ error) {
	content, err := json.Marshal(plan)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, m := range mounts {
		result, err := m.DiscardAttach(ctx, content)
		if err == nil {
			unused := result
			unused.Partitions = slices.DeleteFunc(slices.Clone(result.Partitions),
				func(p admin.AttachedPartition) bool { return p.Opened })
			err = refusals(unused)
		}
		results = append(results, MountResult{m.Path, result})
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: unused directories were not removed: %w", m.Path, err))
		}
	}
	return results, errors.Join(errs...)
}

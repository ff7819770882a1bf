package history

import (
	"errors"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/metrics/alert"
)

// LastRemovals has the newest final manifest of each partition, by its path.
type LastRemovals map[string]*bucket.FinalManifest

// Add adds a manifest, unless it belongs to the history or its partition has a newer one.
func (all LastRemovals) Add(m *bucket.FinalManifest) {
	last := all[m.Manifest.Path]
	if m.History == nil && (last == nil || m.Removed.After(last.Removed)) {
		all[m.Manifest.Path] = m
	}
}

func (k *Keeper) lastRemovals() LastRemovals {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := LastRemovals{}
	for _, e := range k.entries {
		all.Add(e.manifest)
	}
	return all
}

// Missing returns the sorted paths of the replicas that an operator has removed from the backing
// directory root, and that are neither back nor known to continue elsewhere.
func (all LastRemovals) Missing(root int) (paths []string) {
	if len(all) == 0 {
		return nil
	}

	// A broker drops a partition from its checkpoint once the cluster no longer expects it here.
	checkpoint, _ := durable.ReadFile(root, bucket.WatermarkFile, backing.MaxCheckpoint) // or it shows nothing
	watermarks, _ := layout.ParseCheckpoint(checkpoint)
	assigned := map[string]bool{}
	for name := range watermarks {
		assigned[name.Topic+"-"+name.Number] = true
	}

	for at, m := range all {
		expected := len(assigned) == 0 || assigned[at]
		if m.Manual && !m.Moved && expected && countsAsRemoved(root, at) {
			paths = append(paths, at)
		}
	}
	slices.Sort(paths)
	return paths
}

func countsAsRemoved(root int, at string) bool {
	dir, err := linux.Open(root, at, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer unix.Close(dir)
	state, _ := backing.ReadPartition(dir) // an unreadable state is a problem of its own
	return state.RemovedManually
}

// MissingRemedy is the advice for the result of [LastRemovals.Missing].
const MissingRemedy = "unless other brokers have in-sync replicas, keep the broker stopped, unmount, " +
	"and run `tierfs restore --older --from STORE DIR` (docs/repair.md#removed-files); if the cluster's " +
	"metadata is lost too, start a new cluster and run `tierfs attach --from STORE --bootstrap-server NEW_HOST:PORT` " +
	"instead (docs/recover.md#a-lost-cluster)"

// MissingCondition names the alert of [Keeper.ReportMissing].
const MissingCondition = "removed-files"

// ReportMissing updates the status with the result of [LastRemovals.Missing].
func (k *Keeper) ReportMissing(root int) {
	all := k.lastRemovals()
	paths := all.Missing(root)
	changed := k.missing.Swap(int64(len(paths))) != int64(len(paths))
	if len(paths) == 0 {
		alert.Clear(k.opt.Log, MissingCondition)
	} else if changed {
		k.opt.Log.Warn("files of partitions were removed, and not by the broker; "+MissingRemedy,
			"partition", paths[0], "partitions", len(paths), "kept_until", human.Time(all[paths[0]].Until), alert.Ongoing(MissingCondition))
	}
}

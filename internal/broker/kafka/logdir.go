package kafka

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/tierfs/tierfs/internal/broker/brokeruser"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
)

// ReadReassignment reads a plan for kafka-reassign-partitions.sh.
func ReadReassignment(file string) (Reassignment, error) {
	content, err := human.ReadFile(file, human.MaxPlan)
	if err != nil {
		return nil, err
	}
	plan, err := ParseReassignment(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return plan, nil
}

// ReadMountedMeta returns the meta.properties of the log directory at point. The caller is root, so the
// file must be a regular one that the directory's owner or the broker's user could read.
func ReadMountedMeta(point string) (map[string]string, error) {
	const maxSize = 1 << 20

	dir, err := os.OpenFile(point, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	owner, err := brokeruser.OwnerOf(int(dir.Fd()))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", point, err)
	}

	content, err := owner.ReadFile(int(dir.Fd()), MetaFile, maxSize)
	if err != nil {
		return nil, fmt.Errorf("%s is not a formatted Kafka log directory: %w", point, err)
	}
	return ParseMeta(content), nil
}

// NodeID returns the id of the broker whose log directory is mounted at point.
func NodeID(point string) (string, error) {
	about, err := ReadMountedMeta(point)
	if err != nil {
		return "", err
	}
	if id := NodeOf(about); id != "" {
		return id, nil
	}
	return "", fmt.Errorf("%s/meta.properties has no node.id", point)
}

// NodeOf returns the broker's id among the entries of meta.properties, or "". A cluster with
// ZooKeeper calls it broker.id.
func NodeOf(about map[string]string) string { return cmp.Or(about["node.id"], about["broker.id"]) }

// recoveryPoints is a file that a broker creates in each of its log directories, but not in a
// directory that has only the cluster metadata (metadata.log.dir).
const recoveryPoints = "recovery-point-offset-checkpoint"

// logDirs returns the log directories of the broker that runs on a mount, with the paths that the
// broker uses. It finds them by the lock file that the broker keeps open in each. The result is
// empty if no broker is running.
func logDirs(point string) ([]string, error) {
	broker, found, err := linux.OpenerOf(filepath.Join(point, ".lock"))
	if err != nil || !found {
		return nil, err
	}
	open := filepath.Join("/proc", strconv.Itoa(broker.PID), "fd")
	entries, err := os.ReadDir(open)
	if err != nil {
		return nil, err
	}
	var dirs []string
	for _, e := range entries {
		target, err := os.Readlink(filepath.Join(open, e.Name()))
		dir := filepath.Dir(target)
		if err != nil || filepath.Base(target) != ".lock" || slices.Contains(dirs, dir) {
			continue
		}
		// The broker may be in a container.
		checkpoint := filepath.Join("/proc", strconv.Itoa(broker.PID), "root", dir, recoveryPoints)
		if _, err := os.Lstat(checkpoint); err == nil {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return dirs, nil
}

// CheckLogDir returns an error if the broker may create one of the wanted partitions in a log
// directory other than point. A broker does not start with two directories for one partition.
// wanted maps a partition to its planned log directory, or to "".
func CheckLogDir(point string, wanted map[string]string) error {
	dirs, err := logDirs(point)
	if err != nil || len(dirs) < 2 {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if at := wanted[name]; at == "" || !slices.Contains(dirs, at) || !linux.SameFile(at, point) {
			return fmt.Errorf("the broker has %d log directories (%s), and may choose a different one than %s for %s; name "+
				"this directory in the plan: \"log_dirs\" has a path, or \"any\", for each entry of \"replicas\"",
				len(dirs), strings.Join(dirs, ", "), point, name)
		}
	}
	return nil
}

// ReadReplicaRack is the rack that `tierfs serve` reports for its servers. It tells a read replica
// from the cluster, whose id the replica reports too. Other versions of tierfs rely on the value.
const ReadReplicaRack = "tierfs-read-replica"

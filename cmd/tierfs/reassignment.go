package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/reassignment"
)

// readReassignment reads a plan for kafka-reassign-partitions.sh.
func readReassignment(file string) (reassignment.Plan, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	plan, err := reassignment.Parse(config.Text(raw))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return plan, nil
}

// nodeOf returns the id of the broker whose log directory is mounted at a point.
func nodeOf(point string) (string, error) {
	text, err := os.ReadFile(filepath.Join(point, "meta.properties"))
	if err != nil {
		return "", fmt.Errorf("%s is not a formatted Kafka log directory: %w", point, err)
	}
	about := properties(string(text))
	if id := about["node.id"] + about["broker.id"]; id != "" {
		return id, nil
	}
	return "", fmt.Errorf("%s/meta.properties has no node.id", point)
}

// recoveryPoints is a file that a broker makes in each of its log directories, but not in one that has the cluster's metadata only (metadata.log.dir).
const recoveryPoints = "recovery-point-offset-checkpoint"

// logDirs returns the log directories of the broker that runs on a mount, as it names them: each has a lock file that it keeps open. There is none if no broker runs.
func logDirs(point string) ([]string, error) {
	lock, _, err := statx(filepath.Join(point, ".lock"), 0)
	if err != nil {
		return nil, nil // no broker was ever there
	}
	broker, found, err := whoHas(procDir, []string{"fd"}, func(id inode, kind uint16) bool { return kind == unix.S_IFREG && id == lock })
	if err != nil || !found {
		return nil, err
	}
	open := filepath.Join("/proc", strconv.Itoa(broker.pid), "fd")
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
		if _, err := os.Lstat(filepath.Join("/proc", strconv.Itoa(broker.pid), "root", dir, recoveryPoints)); err == nil { // the broker may be in a container
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return dirs, nil
}

package accident

import (
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// kind is a set of kinds of targets.
type kind int

const (
	file kind = 1 << iota
	directory
	root // the log directory, which cannot be removed or renamed while it is a mount point
)

// A target selects paths in a log directory, as the operator sees it at that moment.
type target struct {
	name   string
	kind   kind
	hidden bool // exists only while the directory is not mounted
	paths  selector
}

func (t *target) hasSegments() bool { return t.name == "segment" || strings.HasPrefix(t.name, "all ") }

var targets = []*target{
	{"segment", file, false, ofSegment(".log", ".remote")},
	{"all segments", file, false, glob(victim+"/*.log", victim+"/*.remote")},
	{"all files of the partition", file, false, glob(victim + "/[^.]*")},
	{"index", file, false, ofSegment(".index")},
	{"time index", file, false, ofSegment(".timeindex")},
	{"snapshot", file, false, anyOf(glob(victim + "/*.snapshot"))},
	{"leader-epoch-checkpoint", file, false, glob(victim + "/leader-epoch-checkpoint")},
	{"partition.metadata", file, false, glob(victim + "/partition.metadata")},
	{"meta.properties", file, false, glob("meta.properties")},
	{"recovery-point-offset-checkpoint", file, false, glob("recovery-point-offset-checkpoint")},
	{"replication-offset-checkpoint", file, false, glob("replication-offset-checkpoint")},
	{"log-start-offset-checkpoint", file, false, glob("log-start-offset-checkpoint")},
	{"cleaner-offset-checkpoint", file, false, glob("cleaner-offset-checkpoint")},
	{"partition directory", directory, false, glob(victim)},
	{"log directory", root, false, glob(".")},

	{"marker", file, true, anyOf(glob(victim + "/*.uploaded"))},
	{".tierfs-partition", file, true, glob(victim + "/.tierfs-partition")},
	{"state file", file, true, anyOf(stateFiles)},
	{".tierfs", directory, true, glob(".tierfs")},
}

type selector = func(n *node, a *accident) []string

func glob(patterns ...string) selector {
	return func(n *node, _ *accident) (paths []string) {
		for _, pattern := range patterns {
			paths = append(paths, n.w.files.Glob(n.path(pattern))...)
		}
		return paths
	}
}

// ofSegment selects the files of the accident's segment that have one of the suffixes.
func ofSegment(suffixes ...string) selector {
	return func(n *node, a *accident) (paths []string) {
		for _, suffix := range suffixes {
			paths = append(paths, glob(segmentName(victim, baseOffset(a.segment), suffix))(n, a)...)
		}
		return paths
	}
}

func anyOf(all selector) selector {
	return func(n *node, a *accident) []string {
		paths := all(n, a)
		if len(paths) == 0 {
			return nil
		}
		return []string{paths[a.choice%len(paths)]}
	}
}

// stateFiles selects the files of the volume's state, but not the cache and the reserve.
func stateFiles(n *node, a *accident) (paths []string) {
	for _, top := range glob(".tierfs*")(n, a) {
		n.w.must(n.w.files.Walk(top, func(path string, info vfs.Info) error {
			below := strings.TrimPrefix(path, top)
			isSpare := strings.HasPrefix(below, "/cache") || strings.HasPrefix(below, "/reserve")
			if info.IsRegular() && !isSpare {
				paths = append(paths, path)
			}
			return nil
		}))
	}
	return paths
}

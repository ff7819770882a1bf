package volumeops

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/volume"
)

// CacheTarget is a mount, with the paths that were selected in it.
type CacheTarget struct {
	Client     *admin.Client
	Mountpoint string
	Paths      []string // below the mount point; "" is the whole mount
}

// CacheTargets groups paths by their mounts.
func CacheTargets(runDir string, paths []string) ([]CacheTarget, error) {
	var targets []CacheTarget
	for _, p := range paths {
		m, subpath, err := mountinfo.Find(p)
		if err != nil {
			return nil, err
		}
		if m.IsSubdirectory() {
			return nil, fmt.Errorf("%s is a bind mount of a part of a tierfs mount; use the path in the original mount", m.Point)
		}
		i := slices.IndexFunc(targets, func(t CacheTarget) bool { return t.Mountpoint == m.Point })
		if i < 0 {
			i = len(targets)
			targets = append(targets, CacheTarget{Client: admin.NewClient(runDir, m.Source), Mountpoint: m.Point})
		}
		targets[i].Paths = append(targets[i].Paths, subpath)
	}
	return targets, nil
}

// selected is a segment with its path below the mount point.
type selected struct {
	volume.Segment
	path  string
	topic string
}

// selectSegments returns the segments at or below the paths, each once. It fails if a path other
// than the mount point selects nothing.
func selectSegments(ctx context.Context, v *volume.Volume, paths []string) ([]selected, error) {
	if err := v.Scanner.Wait(ctx); err != nil {
		return nil, err
	}
	matched := make(map[string]bool, len(paths))
	for _, p := range paths {
		matched[path.Clean(p)] = p == ""
	}
	var list []selected
	for _, p := range v.Table.Partitions() {
		dir, topic := p.Path(), p.Name().Topic
		for _, s := range p.Segments() {
			if name := path.Join(dir, s.Name()); match(matched, name) {
				list = append(list, selected{s, name, topic})
			}
		}
	}
	for _, p := range paths {
		if !matched[path.Clean(p)] {
			return nil, fmt.Errorf("%s: %w: expected a mount point, a partition directory or a segment's .log file; "+
				"for a topic, use the shell pattern MOUNTPOINT/TOPIC-[0-9]*", p, admin.ErrNotFound)
		}
	}
	return list, nil
}

// match reports whether a relative path or one of its parents is a key of matched, and sets the
// values of those keys.
func match(matched map[string]bool, name string) (found bool) {
	for ; ; name = path.Dir(name) {
		if _, ok := matched[name]; ok {
			matched[name], found = true, true
		}
		if name == path.Dir(name) {
			return found
		}
	}
}

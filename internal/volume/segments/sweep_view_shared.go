package segments

import (
	"slices"

	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/volume/sweep"
)

// Shared returns the parameters for the sweep of shared objects, or nil if the volume has never
// shared any.
func (s *Stored) Shared() *sweep.Shared {
	var dirs []string
	if group := s.v.ShareGroup(); group != "" {
		dirs = append(dirs, sharekey.GroupDir(s.v.opt.Share.Prefix, group))
	}
	for _, r := range s.registry {
		if dir := sharekey.DirOf(r.Shared); dir != "" {
			dirs = append(dirs, dir)
		}
	}
	if len(dirs) == 0 {
		return nil
	}
	slices.Sort(dirs)
	return &sweep.Shared{Group: s.v.group, Dirs: slices.Compact(dirs), Clone: s.v.owner.IsClone()}
}

package source

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// StoreDirs returns the directories of keys below which the volume whose source is root has its objects: that of its owner object
// first, if prefix is the one of its settings, then those of prefixes that it had before. claimed: the store has had the owner object, so
// there is something below one of them. Whoever opens the store before the volume can tell by it whether it is the right one.
// A source that was never mounted has none.
func StoreDirs(root int, prefix string) (dirs []string, claimed bool, err error) {
	s, err := OpenState(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s: %w", StateDir, err)
	}
	defer s.Close() // only read from
	var id Identity
	if err := s.ReadJSON(VolumeFile, &id); errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, fmt.Errorf("%s/%w", StateDir, err)
	}
	var epoch Epoch
	if err := s.ReadJSON(EpochFile, &epoch); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, fmt.Errorf("%s/%w", StateDir, err)
	}
	dirs = []string{JoinKey(prefix, id.Name)}
	if !epoch.Claimed {
		return dirs, false, nil
	}
	if l := epoch.Location; l != nil && l.Prefix != prefix {
		dirs = append(dirs, JoinKey(l.Prefix, id.Name))
	}
	earlier, err := s.registeredDirs(id.Name)
	return append(dirs, earlier...), true, err
}

// registeredDirs are what the registry has the keys of a volume begin with; volume is its name.
func (s *State) registeredDirs(volume string) ([]string, error) {
	entries, err := s.Entries(PartitionsDir)
	if err != nil {
		return nil, fmt.Errorf("%s/%s: %w", StateDir, PartitionsDir, err)
	}
	var dirs []string
	for _, e := range entries {
		var r Registration
		if s.ReadJSON(PartitionsDir+"/"+e.Name, &r) != nil {
			continue // the next mount reports it
		}
		prefix, ok := r.PrefixOf(volume)
		if dir := JoinKey(prefix, volume); ok && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs, nil
}

package backing

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
)

// StoreDirs returns the key directories that may contain the objects of the volume in root. prefix
// is the configured store prefix. The directory under that prefix comes first, followed by the
// directories under prefixes that the volume used before. A backing directory that was never
// mounted has none.
//
// claimed is true if the store has had the volume's owner object, so that at least one of the
// directories is not empty. A caller that opens the store before the volume can use this to check
// that it has the right store.
func StoreDirs(root int, prefix string) (dirs []string, claimed bool, err error) {
	s, err := OpenState(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s: %w", StateDir, err)
	}
	defer s.Close() // read-only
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
	dirs = []string{bucket.JoinKey(prefix, id.Name)}
	if !epoch.Claimed {
		return dirs, false, nil
	}
	if l := epoch.Location; l != nil && l.Prefix != prefix {
		dirs = append(dirs, bucket.JoinKey(l.Prefix, id.Name))
	}
	earlier, err := s.registeredDirs(id.Name)
	return append(dirs, earlier...), true, err
}

// registeredDirs returns the key directories that the registry's entries use for the volume with
// the given name.
func (s *State) registeredDirs(volume string) ([]string, error) {
	entries, err := s.Entries(PartitionsDir)
	if err != nil {
		return nil, fmt.Errorf("%s/%s: %w", StateDir, PartitionsDir, err)
	}
	var dirs []string
	for _, e := range entries {
		r, err := s.Registration(e.Name)
		if err != nil {
			continue // the next mount reports it
		}
		prefix, ok := r.PrefixOf(volume)
		if dir := bucket.JoinKey(prefix, volume); ok && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs, nil
}

package backing

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// State reads the files in .tierfs, whether .tierfs is a directory or is packed. Its methods take
// paths relative to .tierfs.
type State struct {
	dir   int               // -1 if .tierfs is packed
	files map[string][]byte // content of a packed .tierfs
}

// OpenState opens the state of a backing directory. It fails with fs.ErrNotExist if .tierfs does
// not exist. The caller must close the result.
func OpenState(root int) (*State, error) {
	packed, err := IsPacked(root)
	if err != nil {
		return nil, err
	}
	if packed {
		files, err := packedFiles(root)
		return &State{dir: -1, files: files}, err
	}
	dir, err := openDir(root, StateDir)
	if err != nil {
		return nil, err
	}
	return &State{dir: dir}, nil
}

// Close releases the descriptor of .tierfs.
func (s *State) Close() error {
	if s.dir < 0 {
		return nil
	}
	return unix.Close(s.dir)
}

// Entry is an entry in a directory of the state.
type Entry struct {
	Name string
	Type fs.FileMode
}

// Entries lists the named directory. If .tierfs is not packed, it fails with fs.ErrNotExist for a
// missing directory.
func (s *State) Entries(name string) ([]Entry, error) {
	var out []Entry
	if s.dir < 0 {
		for file := range s.files {
			if base, ok := strings.CutPrefix(file, name+"/"); ok {
				out = append(out, Entry{Name: base})
			}
		}
		return out, nil
	}
	dir, err := openDir(s.dir, name)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	entries, err := linux.Entries(dir)
	for _, e := range entries {
		out = append(out, Entry{e.Name(), e.Type()})
	}
	return out, err
}

// ReadJSON decodes the named file. It fails with fs.ErrNotExist if the file does not exist.
func (s *State) ReadJSON(name string, into any) error {
	b, err := s.read(name, maxFile)
	if err != nil {
		return err
	}
	return parseJSON(path.Base(name), b, into)
}

func (s *State) read(name string, limit int64) ([]byte, error) {
	if s.dir < 0 {
		b, ok := s.files[name]
		if !ok {
			return nil, linux.PathError("open", name, fs.ErrNotExist)
		}
		return b, nil
	}
	dir, err := openDir(s.dir, path.Dir(name))
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	return durable.ReadFile(dir, path.Base(name), limit)
}

// Registration reads and validates the registry entry of an incarnation.
func (s *State) Registration(incarnation string) (bucket.Registration, error) {
	var entry registryFile
	err := s.ReadJSON(PartitionsDir+"/"+incarnation, &entry)
	if err == nil {
		err = entry.check(incarnation)
	}
	return entry.Registration, err
}

// FinalManifest reads the final manifest with an id.
func (s *State) FinalManifest(id string) (bucket.FinalManifest, error) {
	b, err := s.read(bucket.DeletedDir+"/"+id, bucket.MaxFinalManifest)
	if err != nil {
		return bucket.FinalManifest{}, err
	}
	return bucket.DecodeManifest[bucket.FinalManifest](b)
}

// Marker reads the marker in the named file.
func (s *State) Marker(name string) (marker.Marker, error) {
	b, err := s.read(name, maxFile)
	if err != nil {
		return marker.Marker{}, err
	}
	rec, err := marker.Parse(b)
	if err != nil {
		err = fmt.Errorf("%s: %w", path.Base(name), err)
	}
	return rec, err
}

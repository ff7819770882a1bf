package source

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// State reads the small files that a source keeps in .tierfs, whether that is a directory or, in a
// source that was left to its broker, a file. Names are paths below .tierfs.
type State struct {
	dir   int               // -1: .tierfs is a file
	files map[string][]byte // what it holds as a file
}

// OpenState opens the state of a source, whose directory is open as root. It fails with fs.ErrNotExist if there is none. The caller
// closes it.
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

// Close ends the use of the state.
func (s *State) Close() error {
	if s.dir < 0 {
		return nil
	}
	return unix.Close(s.dir)
}

// Entry is a name in a directory of the state.
type Entry struct {
	Name string
	Type fs.FileMode
}

// Entries lists the directory of a name. It fails with fs.ErrNotExist if there is none.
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
	entries, err := sys.Entries(dir)
	for _, e := range entries {
		out = append(out, Entry{e.Name(), e.Type()})
	}
	return out, err
}

// ReadJSON reads the file of a name. It fails with fs.ErrNotExist if there is none.
func (s *State) ReadJSON(name string, into any) error {
	b, err := s.read(name)
	if err != nil {
		return err
	}
	return parseJSON(path.Base(name), b, into)
}

func (s *State) read(name string) ([]byte, error) {
	if s.dir < 0 {
		b, ok := s.files[name]
		if !ok {
			return nil, sys.PathError("open", name, fs.ErrNotExist)
		}
		return b, nil
	}
	dir, err := openDir(s.dir, path.Dir(name))
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	return durable.ReadFile(dir, path.Base(name), maxFile)
}

// Registration reads what the registry has under the name of an incarnation.
func (s *State) Registration(incarnation string) (Registration, error) {
	var r Registration
	err := s.ReadJSON(PartitionsDir+"/"+incarnation, &r)
	if err == nil {
		err = r.Check(incarnation)
	}
	return r, err
}

// Record reads the record that is the content of a file.
func (s *State) Record(name string) (marker.Record, error) {
	b, err := s.read(name)
	if err != nil {
		return marker.Record{}, err
	}
	rec, err := marker.Parse(b)
	if err != nil {
		err = fmt.Errorf("%s: %w", path.Base(name), err)
	}
	return rec, err
}

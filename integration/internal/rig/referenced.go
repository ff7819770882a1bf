package rig

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/marker"
)

// Referenced lists the uploads that a volume's backing directory refers to.
type Referenced struct {
	Live map[string]string // marker paths, by the upload's key without a suffix
	Dead map[string]bool   // keys of tombstones and intents, in the same form
}

// ReadReferenced reads every marker in the backing directory source, which may be a symbolic link.
// For an upload that is pending deletion, it needs only the file name.
func ReadReferenced(backingDir string) (Referenced, error) {
	n := Referenced{map[string]string{}, map[string]bool{}}
	prefixes, err := prefixes(backingDir)
	if err != nil {
		return n, err
	}
	err = filepath.WalkDir(backingDir+"/.", func(path string, e fs.DirEntry, err error) error {
		isMarker := strings.HasSuffix(path, ".remote") || strings.HasSuffix(path, ".uploaded")
		if err != nil || !e.Type().IsRegular() || !isMarker {
			return skipGone(err)
		}
		rec, err := readMarker(path)
		if err != nil {
			return skipGone(err)
		}
		prefix, ok := prefixes[rec.Incarnation.String()]
		if !ok {
			return fmt.Errorf("%s refers to the unknown incarnation %s", path, rec.Incarnation)
		}
		n.Live[fmt.Sprintf("%s/%020d-%s", prefix, rec.Start, rec.UploadID)] = path
		return nil
	})
	if err != nil {
		return n, err
	}
	for _, dir := range []string{"tombstones", "intents"} {
		entries, err := os.ReadDir(filepath.Join(backingDir, ".tierfs", dir))
		if err != nil {
			return n, err
		}
		for _, e := range entries {
			incarnation, rest, _ := strings.Cut(e.Name(), "-")
			n.Dead[prefixes[incarnation]+"/"+rest] = true
		}
	}
	return n, nil
}

func skipGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func readMarker(path string) (marker.Marker, error) {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return marker.Marker{}, err
	}
	rec, err := marker.Read(int(dir.Fd()), filepath.Base(path))
	return rec, errors.Join(err, dir.Close())
}

// prefixes returns the key prefix of each incarnation.
func prefixes(backingDir string) (map[string]string, error) {
	dir := filepath.Join(backingDir, ".tierfs", "partitions")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	all := map[string]string{}
	for _, e := range entries {
		var entry struct{ Prefix string }
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err == nil {
			err = json.Unmarshal(text, &entry)
		}
		if err != nil {
			return nil, err
		}
		all[e.Name()] = entry.Prefix
	}
	return all, nil
}

// Uploads returns the keys of the store's segments that contain part, without their suffixes.
func (s Store) Uploads(part string) (map[string]bool, error) {
	objects, err := s.Objects(part, "")
	if err != nil {
		return nil, err
	}
	all := map[string]bool{}
	for key := range objects {
		dir, name := filepath.Split(key)
		isMetadata := name == "owner" || strings.HasSuffix(dir, "/.tierfs/") || strings.HasSuffix(dir, "/_status/")
		if !isMetadata {
			stem, _, _ := strings.Cut(name, ".")
			all[dir+stem] = true
		}
	}
	return all, nil
}

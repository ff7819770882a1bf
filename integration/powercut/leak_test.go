//go:build system

package powercut

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/marker"
)

// leaked returns the uploads that no marker, intent or tombstone on the disk refers to, and that
// would therefore never be deleted. The backing directory must not be covered by a mount.
func leaked(backingDir string, store rig.Store) (wrong []string, err error) {
	all, err := uploadsNamed(backingDir)
	if err != nil {
		return nil, err
	}
	uploads, err := store.Uploads("")
	if err != nil {
		return nil, err
	}
	for key := range uploads {
		if dir, upload := filepath.Split(key); !strings.Contains(dir, "/probe-") && !all[filepath.Base(dir)+"-"+upload] {
			wrong = append(wrong, "leaked: "+key)
		}
	}
	return wrong, nil
}

// uploadsNamed returns the uploads that a backing directory refers to, each identified by
// incarnation, base offset and id. It ignores an incomplete marker, because another file then
// refers to the upload.
func uploadsNamed(backingDir string) (map[string]bool, error) {
	names := map[string]bool{}
	err := filepath.WalkDir(backingDir, func(path string, e fs.DirEntry, err error) error {
		dir, name := filepath.Split(path)
		switch {
		case err != nil || !e.Type().IsRegular():
			return err
		case strings.HasSuffix(dir, "/.tierfs/intents/"), strings.HasSuffix(dir, "/.tierfs/tombstones/"):
			names[name] = true
		case strings.HasSuffix(name, ".remote"), strings.HasSuffix(name, ".uploaded"):
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			if rec, err := marker.Parse(b); err == nil {
				names[fmt.Sprintf("%s-%020d-%s", rec.Incarnation, rec.Start, rec.UploadID)] = true
			}
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return names, err
}

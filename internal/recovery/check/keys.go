package check

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// checkKey reports the first encrypted segment of a directory, if the key is missing.
func (c *checker) checkKey(d *directory) {
	i := slices.IndexFunc(d.markerFiles, func(r markerFile) bool { return remote.IsEncrypted(r.Marker) })
	if c.MissingKey == nil || i < 0 {
		return
	}
	d.foundf(NoKey, d.at(object{markerFile: d.markerFiles[i]}), "set encryption.identity_file or encryption.identity_command to an identity that opens the store's keys; "+
		"if the directory is mounted, do not unmount it, and see `tierfs status`", "its object is encrypted: %v", c.MissingKey)
}

// FirstEncrypted returns the path of a marker in a backing directory whose objects are encrypted, or
// "" if there is none. It skips damaged markers, and files that the broker removes meanwhile.
func FirstEncrypted(ctx context.Context, root int) (first string, err error) {
	tree := os.DirFS(fmt.Sprintf("/proc/self/fd/%d", root))
	err = fs.WalkDir(tree, ".", func(at string, e fs.DirEntry, err error) error {
		switch {
		case at == ".":
			return err
		case at == backing.StateDir && e.IsDir():
			return fs.SkipDir
		case strings.HasSuffix(at, backing.RemoteSuffix), strings.HasSuffix(at, backing.UploadedSuffix):
			if isEncrypted(root, at) {
				first = at
				return fs.SkipAll
			}
		}
		return ctx.Err()
	})
	return first, err
}

// isEncrypted reports whether a file is a valid marker of an encrypted upload.
func isEncrypted(root int, at string) bool {
	var rec marker.Marker
	err := inDir(root, path.Dir(at), func(dir int) (err error) {
		rec, err = marker.Read(dir, path.Base(at))
		return err
	})
	return err == nil && remote.IsEncrypted(rec)
}

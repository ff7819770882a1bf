package mountinfo

import (
	"fmt"
	"os"
	"path/filepath"
)

// At returns the topmost mount at path. ok is false if path is not a mount point.
func At(path string) (m Mount, ok bool, err error) {
	on, err := Stack(path)
	if err != nil || len(on) == 0 {
		return Mount{}, false, err
	}
	return on[len(on)-1], true, nil
}

// Stack returns all mounts at path, with the topmost mount last.
func Stack(path string) ([]Mount, error) {
	mounts, err := Mounts()
	if err != nil {
		return nil, err
	}
	point, err := Clean(path)
	if err != nil {
		return nil, err
	}
	return stack(mounts, point), nil
}

func stack(mounts []Mount, point string) []Mount {
	var on []Mount
	for _, m := range mounts {
		if m.Point == point {
			on = append(on, m)
		}
	}
	return on
}

// Find returns the tierfs mount that contains path, and the path relative to the mount point (""
// for the mount point itself).
func Find(path string) (m Mount, relative string, err error) {
	mounts, err := Mounts()
	if err != nil {
		return Mount{}, "", err
	}
	clean, err := Clean(path)
	if err != nil {
		return Mount{}, "", err
	}
	for at := clean; ; at = filepath.Dir(at) {
		if on := stack(mounts, at); len(on) > 0 {
			m = on[len(on)-1]
			if m.Type == FSType+"-ro" {
				return Mount{}, "", fmt.Errorf("%s is a read-only mount of a store, which has no daemon to ask; "+
					"`tierfs topics --from STORE` describes its content, and `tierfs unmount %[1]s` ends it", m.Point)
			}
			if m.Type != FSType {
				break
			}
			relative, err = filepath.Rel(at, clean)
			if relative == "." {
				relative = ""
			}
			return m, relative, err
		}
		if at == "/" {
			break
		}
	}
	return Mount{}, "", fmt.Errorf("%s: no tierfs is mounted there; `findmnt -t %s` lists the mounts", path, FSType)
}

// maxLinks is the maximum number of symlinks in a path resolution, as in the kernel.
const maxLinks = 40

// Clean returns path as the mount table has it: absolute and without symlinks. A path with a
// symlink loop is returned unresolved.
func Clean(path string) (string, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	at := abs
	for range maxLinks {
		if at == "/" {
			return at, nil
		}
		dir, err := filepath.EvalSymlinks(filepath.Dir(at))
		if err != nil {
			return at, nil // missing, or below a dead mount: lookups fail
		}
		at = filepath.Join(dir, filepath.Base(at))
		target, err := os.Readlink(at)
		if err != nil {
			return at, nil // not a symlink, or a dead mount
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(dir, target)
		}
		at = filepath.Clean(target)
	}
	return abs, nil
}

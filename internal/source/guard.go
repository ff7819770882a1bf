package source

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/segment"
)

// The guard is a directory in the root of a source that tierfs has closed. Its name is for
// who looks at the source while nothing is mounted: Kafka refuses to start beside a
// directory that is no partition, and says its name. It stays when somebody removes .tierfs, and
// has a copy of what must not be lost. Iggy is kept from it by a file elsewhere: see [WipeGuard]. The name is one that no version of tierfs shows
// through the mount; the digits before it mean nothing.
const (
	guardName   = ".RUN-tierfs-mount-FIRST--the-old-segments-are" + UploadedSuffix
	guardReadme = "README"
	guardCopy   = "state" // .tierfs as a file, and .tierfs-volume: see parked.go

	guardTries = 16
)

// IsGuard reports whether a name in a source's root is that of its guard.
func IsGuard(name string) bool {
	_, suffix, ok := segment.ParseStem(name)
	return ok && suffix == guardName
}

// Guard makes the guard of a source, if it is not there, with a text for people. root is a
// descriptor of the source's directory below.
func Guard(root int, readme string) error {
	name, err := findGuard(root)
	if err == nil && name == "" {
		name, err = makeGuard(root)
	}
	if err != nil {
		return err
	}
	fd, err := durable.Mkdir(root, name, 0o755)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if b, err := durable.ReadFile(fd, guardReadme, maxFile); err != nil || string(b) != readme {
		if err := durable.WriteFile(fd, guardReadme, []byte(readme), 0o644); err != nil {
			return err
		}
	}
	return createWipeGuardIfNeeded(root)
}

// makeGuard picks the name: Kafka says the first that it meets in the order of the
// directory, which on ext4 hangs on the name, and .tierfs explains less.
func makeGuard(root int) (name string, err error) {
	for i := range guardTries {
		if name != "" {
			if err := sys.Unlink(root, name, unix.AT_REMOVEDIR); err != nil {
				return "", err
			}
		}
		name = segment.Stem(uint64(i)) + guardName
		if err := sys.PathError("mkdir", name, unix.Mkdirat(root, name, 0o755)); err != nil {
			return "", err
		}
		names, err := sys.Names(root)
		if err != nil {
			return "", err
		}
		if state := slices.Index(names, StateDir); state < 0 || slices.Index(names, name) < state {
			break
		}
	}
	return name, nil
}

func findGuard(root int) (string, error) {
	names, err := sys.Names(root)
	if err != nil {
		return "", err
	}
	if i := slices.IndexFunc(names, IsGuard); i >= 0 {
		return names[i], nil
	}
	return "", nil
}

// Guarded reports whether a source has its guard. One that was mounted last by a version before the
// guard has none.
func Guarded(root int) (bool, error) {
	name, err := findGuard(root)
	return name != "", err
}

// Unguard removes the guard.
func Unguard(root int) error {
	if err := inWipedDir(root, RemoveWipeGuard); err != nil {
		return err
	}
	name, err := findGuard(root)
	if name == "" || err != nil {
		return err
	}
	return removeAll(root, name)
}

// SaveState copies to the guard what of .tierfs the evicted segments need: [CheckState]
// says how it comes back when .tierfs is lost.
func SaveState(root int) error {
	to, err := openGuardCopy(root)
	if to < 0 || err != nil {
		return err
	}
	defer unix.Close(to)
	files, err := readFiles(root)
	if err != nil {
		return err
	}
	data, err := json.Marshal(packedState{"A copy of .tierfs, in the form that `tierfs mount` takes.", packedVersion, files})
	if err != nil {
		return err
	}
	if err := sys.Unlink(to, packedVolume, 0); err != nil && !errors.Is(err, fs.ErrNotExist) { // it may be another volume's
		return err
	}
	if err := unix.Linkat(root, StateDir+"/"+VolumeFile, to, packedVolume, 0); err != nil {
		return sys.PathError("link", packedVolume, err)
	}
	return durable.WriteFile(to, StateDir, append(data, '\n'), 0o600)
}

// savedState is the path of the guard's copy below the source; "" if there is none.
func savedState(root int) string {
	name, err := findGuard(root)
	if err != nil || name == "" {
		return ""
	}
	at := name + "/" + guardCopy
	var st unix.Stat_t
	if sys.Stat(root, at+"/"+StateDir, &st) != nil || sys.Stat(root, at+"/"+packedVolume, &st) != nil {
		return ""
	}
	return at
}

// recoveryAdvice says how lost state comes back.
func recoveryAdvice(root int) string {
	const otherwise = "run `tierfs restore --from STORE DIR` to rebuild the directory from the store, " +
		"or restore .tierfs from a backup or a snapshot of this disk"
	if at := savedState(root); at != "" {
		return fmt.Sprintf("a saved copy exists: in this directory, run `rm -rf .tierfs && mv %s/.tierfs* .`, then mount again", strings.TrimSuffix(at, "/"))
	}
	return otherwise
}

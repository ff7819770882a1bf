package backing

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// The guard is a directory in the root of a backing directory that tierfs has restricted to root.
// Its name is a message for an operator while nothing is mounted, because Kafka refuses to start
// next to a directory that is not a partition, and prints that directory's name. The guard survives
// the removal of .tierfs, and contains a copy of the essential state. Iggy is stopped by a
// different file; see [WipeGuard]. Every version of tierfs hides the guard's name in the mount. The
// leading digits have no meaning.
const (
	guardName   = ".RUN-tierfs-mount-FIRST--the-old-segments-are" + UploadedSuffix
	guardReadme = "README"
	guardCopy   = "state" // contains the packed .tierfs and .tierfs-volume; see packed.go

	guardTries = 16
)

// IsGuard reports whether name, an entry in the root of a backing directory, is the guard.
func IsGuard(name string) bool {
	_, suffix, ok := segment.ParseBaseOffset(name)
	return ok && suffix == guardName
}

// Guard creates the guard if it does not exist, and writes readme into it for the operator. It also
// creates the [WipeGuard] if the broker needs it. readme must mention tierfs; see isSignature.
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
	if _, err := ownEntries(fd, name); err != nil {
		return err
	}

	if b, err := durable.ReadFile(fd, guardReadme, maxFile); err != nil || string(b) != readme {
		if err := durable.WriteFile(fd, guardReadme, []byte(readme), 0o644); err != nil {
			return err
		}
	}
	return createWipeGuardIfNeeded(root)
}

// makeGuard creates the guard under a name that is listed before .tierfs, if it finds such a name.
// Kafka reports only the first unknown directory, and the guard's name explains more than .tierfs
// does. On ext4, the order of a listing depends on the names.
func makeGuard(root int) (name string, err error) {
	for i := range guardTries {
		if name != "" {
			if err := linux.Unlink(root, name, unix.AT_REMOVEDIR); err != nil {
				return "", err
			}
		}
		name = segment.FormatBaseOffset(uint64(i)) + guardName
		if err := linux.PathError("mkdir", name, unix.Mkdirat(root, name, 0o755)); err != nil {
			return "", err
		}
		names, err := linux.Names(root)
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
	names, err := linux.Names(root)
	if err != nil {
		return "", err
	}
	if i := slices.IndexFunc(names, IsGuard); i >= 0 {
		return names[i], nil
	}
	return "", nil
}

// Unguard removes the guard and the [WipeGuard].
func Unguard(root int) error {
	if err := inWipedDir(root, RemoveWipeGuard); err != nil {
		return err
	}
	name, err := findGuard(root)
	if name == "" || err != nil {
		return err
	}
	return removeOwnDir(root, name)
}

// SaveState copies the state that the evicted segments need from .tierfs into the guard. If .tierfs
// is lost, [CheckState] tells the operator how to restore the copy.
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
	delete(files, CleanUnmountFile) // the copy may be restored after a later mount has crashed
	data, err := json.Marshal(newPackedState("A copy of .tierfs, in the form that `tierfs mount` takes.", files))
	if err != nil {
		return err
	}
	// it may belong to another volume
	if err := linux.Unlink(to, packedVolume, 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := unix.Linkat(root, StateDir+"/"+VolumeFile, to, packedVolume, 0); err != nil {
		return linux.PathError("link", packedVolume, err)
	}
	return durable.WriteFile(to, StateDir, append(data, '\n'), 0o600)
}

// savedState returns the path of the guard's copy of the state, relative to root, or "" if there is
// no copy.
func savedState(root int) string {
	name, err := findGuard(root)
	if err != nil || name == "" {
		return ""
	}
	at := name + "/" + guardCopy
	var st unix.Stat_t
	if linux.Stat(root, at+"/"+StateDir, &st) != nil || linux.Stat(root, at+"/"+packedVolume, &st) != nil {
		return ""
	}
	return at
}

// recoveryAdvice returns instructions for recovering lost state.
func recoveryAdvice(root int) string {
	const otherwise = "run `tierfs restore --from STORE DIR` to rebuild the directory from the store, " +
		"or restore .tierfs from a backup or a snapshot of this disk"
	if at := savedState(root); at != "" {
		return fmt.Sprintf("a saved copy exists: in this directory, run `rm -rf .tierfs && mv %s/.tierfs* .`, then mount again", strings.TrimSuffix(at, "/"))
	}
	return otherwise
}

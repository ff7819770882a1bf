package backing

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// Kafka does not start on a log directory that contains an unknown directory, but it ignores
// unknown files. When a backing directory is handed back to the broker, the directory .tierfs is
// therefore packed into a regular file of the same name (see packedState). The identity file, whose
// inode identifies the disk, is kept next to it under another name. A version that does not know
// packing refuses to mount such a directory, and changes nothing.
//
// Packing and unpacking each take effect in one atomic exchange of names. The next mount or unmount
// removes the leftovers of a crash before or after the exchange.
const (
	packedVolume = ".tierfs-volume"
	// packingName is the temporary name of .tierfs while it is being packed or unpacked. It is an
	// instruction because a crash may leave it behind, and a broker then prints it.
	packingName = ".tierfs-half-done--run-tierfs-mount-again"

	maxPacked = 1 << 30
)

// packedState is the content of a packed .tierfs.
type packedState struct {
	About   string            `json:"about"`
	Version int               `json:"version"`
	Files   map[string][]byte `json:"files"` // by path relative to .tierfs
	// Deleted has the files of [DeletedDir] in the same way. They are apart from Files, because a
	// version that does not know the directory refuses such paths there.
	Deleted map[string][]byte `json:"deleted,omitempty"`
	History map[string][]byte `json:"history,omitempty"` // likewise, for [bucket.HistoryDir]
}

func newPackedState(about string, files map[string][]byte) packedState {
	p := packedState{about, packedVersion, maps.Clone(files), filesIn(files, bucket.DeletedDir), filesIn(files, bucket.HistoryDir)}
	maps.DeleteFunc(p.Files, func(name string, _ []byte) bool {
		return slices.Contains(manifestDirs(), path.Dir(name))
	})
	return p
}

// filesIn returns those files that are in a subdirectory of .tierfs.
func filesIn(files map[string][]byte, dir string) map[string][]byte {
	files = maps.Clone(files)
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return path.Dir(name) != dir })
	return files
}

const (
	packedVersion = 1
	aboutPacked   = "tierfs was unmounted here while no segment was evicted, so the broker may run on this directory. " +
		"The next `tierfs mount` continues from this file. Without this file and .tierfs-volume, all segments are uploaded again, and the old objects stay in the store."
)

// packedDirs lists the subdirectories of .tierfs that packing preserves, besides manifestDirs. The
// others contain the disk reserve, cached chunks, and file names that a takeover needs.
var packedDirs = []string{PartitionsDir, IntentsDir, TombstonesDir}

// manifestDirs returns the subdirectories of .tierfs that have final manifests. They may be missing.
func manifestDirs() []string { return []string{bucket.DeletedDir, bucket.HistoryDir} }

// IsPacked reports whether .tierfs is packed into a file. If so, the caller must call [Unpack]
// before it opens the volume.
func IsPacked(root int) (bool, error) {
	var st unix.Stat_t
	err := linux.Stat(root, StateDir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFREG, err
}

// pack replaces the directory .tierfs, whose content is files, with a regular file.
func pack(root int, files map[string][]byte) error {
	data, err := json.Marshal(newPackedState(aboutPacked, files))
	if err != nil {
		return err
	}
	if err := removeLeftovers(root); err != nil {
		return err
	}
	if err := unix.Linkat(root, StateDir+"/"+VolumeFile, root, packedVolume, 0); err != nil {
		return linux.PathError("link", packedVolume, err)
	}
	if err := durable.WriteFile(root, packingName, append(data, '\n'), 0o600); err != nil {
		return errors.Join(err, removeLeftovers(root))
	}
	return exchange(root)
}

// exchange atomically swaps packingName and .tierfs, and then removes the old .tierfs.
func exchange(root int) error {
	if err := linux.Rename(root, packingName, root, StateDir, unix.RENAME_EXCHANGE); err != nil {
		return errors.Join(err, removeLeftovers(root))
	}
	if err := durable.SyncDir(root); err != nil {
		return err
	}
	return removeOwnDir(root, packingName)
}

// removeLeftovers removes the files that an interrupted pack or Unpack has left next to .tierfs.
func removeLeftovers(root int) error {
	is, err := IsPacked(root)
	if err != nil {
		return err
	}
	if !is {
		if err := linux.Unlink(root, packedVolume, 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return removeOwnDir(root, packingName)
}

// readFiles returns the files of the directory .tierfs that packing preserves, by path relative to
// .tierfs.
func readFiles(root int) (map[string][]byte, error) {
	base, err := openDir(root, StateDir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(base)
	files := map[string][]byte{}
	if err := collectFrom(base, "", files); err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(packedDirs, manifestDirs()) {
		fd, err := openDir(base, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = collectFrom(fd, name, files)
			_ = unix.Close(fd)
		}
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

func collectFrom(dir int, where string, files map[string][]byte) error {
	entries, err := linux.Entries(dir)
	if err != nil {
		return fmt.Errorf("%s/%s: %w", StateDir, where, err)
	}
	limit := int64(maxFile)
	if slices.Contains(manifestDirs(), where) {
		limit = bucket.MaxFinalManifest
	}
	for _, e := range entries {
		name := e.Name()
		if !e.Type().IsRegular() || name == LockFile || strings.HasPrefix(name, durable.TempPrefix) {
			continue
		}
		b, err := durable.ReadFile(dir, name, limit)
		if errors.Is(err, unix.EFBIG) && where == TombstonesDir { // a tombstone's name is sufficient
			b = nil
			err = nil
		}
		if err != nil {
			return fmt.Errorf("%s/%s: %w", StateDir, path.Join(where, name), err)
		}
		files[path.Join(where, name)] = b
	}
	return nil
}

// Unpack turns a packed .tierfs back into a directory, and removes the leftovers of an interrupted
// conversion. It needs some free disk space.
func Unpack(root int) error {
	if err := checkOwnDir(root, StateDir); err != nil {
		return err
	}

	is, err := IsPacked(root)
	if err != nil {
		return err
	}
	if err := removeLeftovers(root); err != nil || !is {
		return err
	}
	files, err := packedFiles(root)
	if err != nil {
		return err
	}
	restricted, err := isRestricted(root)
	if err != nil {
		return err
	}
	if !restricted { // an operator may have changed the owner since the unmount
		delete(files, RootFile)
	}
	if err := extractFiles(root, files); err != nil {
		return errors.Join(fmt.Errorf("convert %s back to a directory: %w", StateDir, err), removeLeftovers(root))
	}
	if err := exchange(root); err != nil {
		return err
	}
	return removeLeftovers(root)
}

// packedFiles returns the files in a packed .tierfs, by path relative to .tierfs.
func packedFiles(root int) (map[string][]byte, error) {
	const remedy = "restore it from a backup, or remove it and .tierfs-volume: no segment is evicted, so everything is then uploaded again"
	b, err := durable.ReadFile(root, StateDir, maxPacked)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", StateDir, err)
	}
	var p packedState
	switch err := parseJSON(StateDir, b, &p); {
	case err != nil:
		return nil, fmt.Errorf("%s cannot be read: %w; %s", StateDir, err, remedy)
	case p.Version > packedVersion:
		return nil, fmt.Errorf("%s was written by a newer tierfs (format version %d; this tierfs supports %d); mount with the newer tierfs", StateDir, p.Version, packedVersion)
	case p.Version < 1 || p.Files[VolumeFile] == nil:
		return nil, fmt.Errorf("%s is not a valid tierfs state file; %s", StateDir, remedy)
	}
	maps.Copy(p.Files, p.Deleted)
	maps.Copy(p.Files, p.History)
	return p.Files, nil
}

// extractFiles durably writes files into a new directory named packingName.
func extractFiles(root int, files map[string][]byte) error {
	base, err := durable.Mkdir(root, packingName, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(base)
	dirs := map[string]int{".": base}
	wanted := slices.Clone(packedDirs)
	for _, dir := range manifestDirs() {
		if len(filesIn(files, dir)) > 0 {
			wanted = append(wanted, dir)
		}
	}
	for _, name := range wanted {
		fd, err := durable.Mkdir(base, name, 0o700)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		dirs[name] = fd
	}
	for name, data := range files {
		dir, ok := dirs[path.Dir(name)]
		if !ok || slices.Contains([]string{"", ".", ".."}, path.Base(name)) {
			return fmt.Errorf("%s lists %q, which is not a tierfs state file", StateDir, name)
		}
		if name == VolumeFile && sameVolume(root, data) {
			err = linux.PathError("link", VolumeFile, unix.Linkat(root, packedVolume, base, VolumeFile, 0))
		} else {
			err = writeUnsynced(dir, path.Base(name), data)
		}
		if err != nil {
			return err
		}
	}
	return linux.PathError("syncfs", StateDir, unix.Syncfs(base)) // one sync instead of one for each file
}

// sameVolume reports whether .tierfs-volume exists and has the identity that is encoded in want.
// Its format version may have been raised since want was packed (see [RaiseFormat]). In that case
// .tierfs-volume is the newer copy.
func sameVolume(root int, want []byte) bool {
	var aside, id Identity
	return ReadJSON(root, packedVolume, &aside) == nil && parseJSON(VolumeFile, want, &id) == nil &&
		aside.Valid() && aside.ID == id.ID && aside.Name == id.Name
}

func writeUnsynced(dir int, name string, data []byte) error {
	fd, err := linux.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	_, err = linux.Writer(fd).WriteAt(data, 0)
	return errors.Join(err, linux.PathError("close", name, unix.Close(fd)))
}

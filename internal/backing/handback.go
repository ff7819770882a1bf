package backing

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// ReserveDir is the directory in .tierfs that has the files of package reserve.
const ReserveDir = "reserve"

// HandBackResult is the result of [HandBack].
type HandBackResult struct {
	Evicted int    // number of evicted segments; if positive, nothing was handed back
	More    bool   // counting stopped early, so there may be more evicted segments
	First   string // path of one evicted segment
	Uploads bool   // .tierfs was packed into a file for the next mount
	// Unreadable is the path of one file with a reserved name that is damaged, or not from tierfs. The
	// broker cannot read it.
	Unreadable string
}

// maxEvictedCount is the number of evicted segments after which HandBack stops counting. A volume
// may have a million of them, and a system shutdown waits for HandBack.
const maxEvictedCount = 10_000

var errCountLimit = errors.New("enough evicted segments were counted")

// HandBack returns an unmounted backing directory to the broker, provided that no segment is
// evicted. It restores the owner and mode that the broker saw. It also packs or removes .tierfs,
// because Kafka does not start next to an unknown directory. The caller holds the lock (see
// [Lock]), and the volume is not open.
//
// An error leaves the data intact, in a directory on which Kafka does not start. The call can then
// be repeated.
func HandBack(ctx context.Context, root int) (HandBackResult, error) {
	own := ownFiles{}
	// Walk first, because the walk does not depend on .tierfs, which may be damaged.
	err := walk(ctx, root, "", func(dir int, at string, entries []os.DirEntry) error {
		if own.segments >= maxEvictedCount {
			return errCountLimit
		}
		return own.visit(dir, at, entries)
	})
	more := errors.Is(err, errCountLimit)
	if more {
		err = nil
	}
	if err != nil || own.segments > 0 {
		return HandBackResult{Evicted: own.segments, More: more, First: own.first}, err
	}
	var st unix.Stat_t
	err = linux.Stat(root, StateDir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		return HandBackResult{}, Unguard(root)
	}
	if err != nil {
		return HandBackResult{}, err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG { // still packed from an earlier unmount
		return HandBackResult{Uploads: true}, errors.Join(removeLeftovers(root), Unguard(root))
	}
	files, err := readFiles(root)
	if err != nil {
		return HandBackResult{}, err
	}
	attr, err := savedRootAttr(files)
	if err != nil {
		return HandBackResult{}, err
	}
	uploads, err := hasUploads(files)
	if err != nil {
		return HandBackResult{}, err
	}

	result := HandBackResult{Uploads: uploads}
	for _, dir := range own.dirs { // even a partition that is never tiered has a .tierfs-partition
		unreadable, err := dir.makeReadable(root)
		if err != nil {
			return result, err
		}
		result.Unreadable = cmp.Or(result.Unreadable, unreadable)
	}
	if uploads {
		return result, handBackWithState(root, files, attr)
	}

	// Restore access before .tierfs is removed, because only .tierfs records the attributes.
	if err := restoreAccess(root, attr); err != nil {
		return result, err
	}
	return result, errors.Join(removeOwnDir(root, StateDir), Unguard(root))
}

// handBackWithState finishes HandBack for a volume whose state the next mount needs. files is the
// content of .tierfs.
func handBackWithState(root int, files map[string][]byte, attr *RootAttr) error {
	if err := unix.Syncfs(root); err != nil { // before the broker gets access
		return linux.PathError("syncfs", "", err)
	}
	err := pack(root, files)
	if linux.NoSpace(err) { // packing discards the reserve anyway
		if err = removeAll(root, StateDir+"/"+ReserveDir); err == nil {
			err = pack(root, files)
		}
	}
	if err != nil {
		return err
	}
	if err := Unguard(root); err != nil {
		return err
	}
	return restoreAccess(root, attr)
}

// savedRootAttr returns the root's attributes as the broker saw them, or nil if the backing
// directory was not restricted.
func savedRootAttr(files map[string][]byte) (*RootAttr, error) {
	b, ok := files[RootFile]
	if !ok {
		return nil, nil
	}
	a := &RootAttr{}
	return a, parseJSON(RootFile, b, a)
}

// hasUploads reports whether the next mount needs the state in files. That is the case if the store
// may have objects of the volume, or an owner object under a configured name that the next mount
// would also use.
func hasUploads(files map[string][]byte) (bool, error) {
	for name := range files {
		if strings.Contains(name, "/") || name == TailsFile {
			return true, nil
		}
	}
	var id Identity
	if b, ok := files[VolumeFile]; ok {
		if err := parseJSON(VolumeFile, b, &id); err != nil {
			return false, err
		}
	}
	return files[EpochFile] != nil && id.Name != id.ID, nil
}

const restrictedMode = 0o700 // of the root of a restricted backing directory

// RestrictAccess makes the backing directory accessible only to the root user.
func RestrictAccess(root int) error {
	// The mode changes first, so that [WithOwnerChanges] never mistakes a crash here for fsGroup 0.
	if err := unix.Fchmod(root, restrictedMode); err != nil {
		return fmt.Errorf("chmod the backing directory: %w", err)
	}
	return setRootAttr(root, RootAttr{Mode: restrictedMode})
}

// WithOwnerChanges returns the saved attributes of the mount's root, updated with a new owner or
// group that the restricted backing directory got while it was not mounted: from chown, or from
// Kubernetes' fsGroup, which also gives the group full access and sets the set-group-ID bit.
func WithOwnerChanges(root int, saved RootAttr) (RootAttr, error) {
	const fsGroupMode = unix.S_ISGID | unix.S_IRWXG
	var st unix.Stat_t
	if err := unix.Fstat(root, &st); err != nil {
		return saved, fmt.Errorf("stat the backing directory: %w", err)
	}
	if st.Uid != 0 {
		saved.UID = st.Uid
	}
	if st.Mode&fsGroupMode == fsGroupMode {
		saved.GID, saved.Mode = st.Gid, saved.Mode|fsGroupMode
	} else if st.Gid != 0 {
		saved.GID = st.Gid
	}
	return saved, nil
}

// restoreAccess gives the backing directory the attributes that the broker saw. It does nothing if
// a is nil.
func restoreAccess(root int, a *RootAttr) error {
	if a == nil {
		return nil
	}
	return setRootAttr(root, *a)
}

func setRootAttr(root int, a RootAttr) error {
	if err := unix.Fchown(root, int(a.UID), int(a.GID)); err != nil {
		return fmt.Errorf("chown the backing directory: %w", err)
	}
	if err := unix.Fchmod(root, a.Mode&0o7777); err != nil {
		return fmt.Errorf("chmod the backing directory: %w", err)
	}
	return durable.SyncDir(root)
}

// isRestricted reports whether the backing directory has the attributes that [RestrictAccess] sets.
func isRestricted(root int) (bool, error) {
	var st unix.Stat_t
	if err := unix.Fstat(root, &st); err != nil {
		return false, fmt.Errorf("stat the backing directory: %w", err)
	}
	return st.Uid == 0 && st.Gid == 0 && st.Mode&0o7777 == restrictedMode, nil
}

// dirFiles lists the files of tierfs in one directory.
type dirFiles struct {
	path  string
	names []string
}

// ownFiles counts the evicted segments in a backing directory. As long as it has found none, it
// also collects the files that tierfs keeps next to the broker's files.
type ownFiles struct {
	evictedCounter
	dirs []dirFiles
}

func (o *ownFiles) visit(dir int, at string, entries []os.DirEntry) error {
	if err := o.count(dir, at, entries); err != nil || o.segments > 0 {
		o.dirs = nil
		return err
	}
	in := dirFiles{path: at}
	for _, e := range entries {
		if e.Type().IsRegular() && Reserved(dir, at == "", e.Name()) {
			in.names = append(in.names, e.Name())
		}
	}
	if len(in.names) > 0 {
		o.dirs = append(o.dirs, in)
	}
	return nil
}

// makeReadable makes the files world-readable, and removes temporary files. Kafka does not load a
// partition that contains a file that it cannot read, so the result names one that remains so.
func (n dirFiles) makeReadable(root int) (unreadable string, err error) {
	dir, err := openDir(root, path.Join(".", n.path))
	if err != nil {
		return "", err
	}
	defer unix.Close(dir)
	temporary := false
	for _, name := range n.names {
		if strings.HasPrefix(name, durable.TempPrefix) {
			temporary = true
			continue
		}
		err := makeOwnFileReadable(dir, name)
		if errors.Is(err, errNotOwn) {
			unreadable = path.Join(n.path, name)
		} else if err != nil {
			return "", fmt.Errorf("%s: %w", path.Join(".", n.path), err)
		}
	}
	if temporary {
		return unreadable, durable.RemoveTemp(dir)
	}
	return unreadable, nil
}

var errNotOwn = errors.New("the file is not from tierfs")

// makeOwnFileReadable makes a file with a reserved name world-readable if tierfs has written it. The
// name does not show that, because the broker's user can rename any file before a mount.
func makeOwnFileReadable(dir int, name string) error {
	fd, err := linux.Open(dir, name, unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&0o444 == 0o444 {
		return linux.PathError("stat", name, err)
	}
	content, err := io.ReadAll(io.NewSectionReader(linux.Reader(fd), 0, maxFile))
	if err != nil {
		return linux.PathError("read", name, err)
	}
	if !isOwnContent(content) {
		return errNotOwn
	}
	return linux.PathError("chmod", name, unix.Fchmod(fd, st.Mode&0o7777|0o444))
}

// isOwnContent reports whether a file begins like a marker, a start file or a [PartitionFile]. It also
// accepts a file that a crash has left without content.
func isOwnContent(content []byte) bool {
	const magicPrefix = "TIERFS" // of markers and start files
	text := strings.Trim(string(content), "\x00\n")
	if text == "" || text == "{}" || strings.HasPrefix(text, magicPrefix) {
		return true
	}
	var state PartitionState
	return json.Unmarshal(content, &state) == nil && state != PartitionState{}
}

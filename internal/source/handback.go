package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/reserve"
	"github.com/tierfs/tierfs/internal/sys"
)

// HandBackResult is what [Leave] has made of a source.
type HandBackResult struct {
	Evicted int    // segments whose bytes are only in the store: the source stays closed
	More    bool   // there may be more of them: not all were counted
	First   string // path of one of them
	Uploads bool   // what is known of uploads waits in a file for the next mount
}

// maxEvictedCount is after how many evicted segments Leave counts no more. A volume may have a million, and a machine that shuts down waits.
const maxEvictedCount = 10_000

var errCountLimit = errors.New("enough evicted segments were counted")

// HandBack gives a source that nobody serves back to its broker: if no segment is evicted,
// the directory gets owner and mode back as the broker saw them, and .tierfs is no
// directory any more, because Kafka would not start beside it. The caller holds the
// source's lock, and no volume of it is open. It can be repeated after an error, which
// leaves a source on which Kafka does not start, and as good as before. root is a descriptor of its directory below.
func HandBack(ctx context.Context, root int) (HandBackResult, error) {
	own := ownFiles{}
	// The walk comes first: it needs nothing of .tierfs, which may be damaged.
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
	err = sys.Stat(root, StateDir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		return HandBackResult{}, Unguard(root)
	}
	if err != nil {
		return HandBackResult{}, err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG { // nobody has taken it up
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
	if uploads {
		return HandBackResult{Uploads: true}, handBackWithState(root, files, own.dirs, attr)
	}
	for _, dir := range own.dirs { // partitions that are never tiered have one of these, too
		if err := dir.makeReadable(root); err != nil {
			return HandBackResult{}, err
		}
	}
	if err := restoreAccess(root, attr); err != nil { // before .tierfs goes, which alone knows the attributes
		return HandBackResult{}, err
	}
	return HandBackResult{}, errors.Join(removeAll(root, StateDir), Unguard(root))
}

// handBackWithState is Leave for a source of which the next mount has to know something. files are those of
// .tierfs, own the others of tierfs.
func handBackWithState(root int, files map[string][]byte, own []dirFiles, attr *RootAttr) error {
	for _, dir := range own {
		if err := dir.makeReadable(root); err != nil {
			return err
		}
	}
	if err := unix.Syncfs(root); err != nil { // before the broker is let in
		return sys.PathError("syncfs", "", err)
	}
	err := pack(root, files)
	if reserve.NoSpace(err) { // the reserve goes in any case
		if err = removeAll(root, StateDir+"/"+reserve.Dir); err == nil {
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

// savedRootAttr returns the attributes that the broker saw; nil if the source was not closed.
func savedRootAttr(files map[string][]byte) (*RootAttr, error) {
	b, ok := files[RootFile]
	if !ok {
		return nil, nil
	}
	a := &RootAttr{}
	return a, parseJSON(RootFile, b, a)
}

// hasUploads reports whether the next mount needs to know what this one was: the store may have
// objects of the volume, or its owner under a name that the next one would use, too.
func hasUploads(files map[string][]byte) (bool, error) {
	for name := range files {
		if strings.Contains(name, "/") {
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

const restrictedMode = 0o700 // of the root of a closed source

// RestrictAccess closes a source's directory to everyone but root.
func RestrictAccess(root int) error { return setRootAttr(root, RootAttr{Mode: restrictedMode}) }

// restoreAccess gives the source's directory the attributes that the broker saw; nil: it has them.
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

// isRestricted reports whether the source's directory has the attributes that [Shut] gives it.
func isRestricted(root int) (bool, error) {
	var st unix.Stat_t
	if err := unix.Fstat(root, &st); err != nil {
		return false, fmt.Errorf("stat the backing directory: %w", err)
	}
	return st.Uid == 0 && st.Gid == 0 && st.Mode&0o7777 == restrictedMode, nil
}

// dirFiles are files of tierfs in one directory of a source.
type dirFiles struct {
	path  string
	names []string
}

// ownFiles counts the evicted segments of a source, and lists the files that tierfs keeps beside
// the broker's for as long as there is none.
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

// makeReadable lets everybody read the files, and removes temporary ones: Kafka does not load a
// partition in which there is a file that it cannot read.
func (n dirFiles) makeReadable(root int) error {
	dir, err := openDir(root, path.Join(".", n.path))
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	temporary := false
	for _, name := range n.names {
		if strings.HasPrefix(name, durable.TempPrefix) {
			temporary = true
			continue
		}
		var st unix.Stat_t
		if err := sys.Stat(dir, name, &st); err != nil {
			return err
		}
		if st.Mode&0o444 == 0o444 {
			continue
		}
		if err := unix.Fchmodat(dir, name, st.Mode&0o7777|0o444, 0); err != nil {
			return sys.PathError("chmod", path.Join(n.path, name), err)
		}
	}
	if temporary {
		return durable.SweepTemp(dir)
	}
	return nil
}

package seed

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// Options configure where and how a partition directory is built.
type Options struct {
	Parent int // descriptor of the parent directory
	// UID and GID are the owner of all files that the broker sees.
	UID, GID int
	// RootMode is the mode of the log directory, from which the new files may inherit write permissions.
	RootMode uint32
	// BrokerMode has the permission bits that the broker gives its own files, or 0 if they are unknown.
	BrokerMode uint32
	// Sidecars returns the sidecar files, by suffix, of the segment with the given index in the
	// manifest's Records.
	Sidecars func(ctx context.Context, index int) (map[string][]byte, error)
	// Reserve waits until the [IndexBudget] has memory for the result of Sidecars. It may be nil.
	Reserve func(ctx context.Context, index int) (release func(), err error)
	// Local has the segments that become local files instead of markers, keyed by their index in
	// the manifest's Records. Each function writes its segment's data.
	Local map[int]func(ctx context.Context, to *os.File) error
	// OnSegment is called after each segment, concurrently. It may be nil.
	OnSegment func()
	// Active writes the last segments, which take the place of the empty active segment. It may be
	// nil.
	Active func(dir int) error
	// Finish adds further files to the directory before it is synced. It may be nil.
	Finish func(dir int) error
	// Attach is recorded in the directory's state file.
	Attach backing.Attachment
	// Sync makes all files of the file system durable. If it is nil, syncfs(2) is called.
	Sync func() error

	speedup int // multiplies fetchers; 0 means 1
}

const (
	fetchers = 16 // segments whose sidecar files are fetched concurrently
	// defaultMode stands in for an unknown [Options.BrokerMode].
	defaultMode = 0o640
)

// ErrExists is returned if the partition directory already exists.
var ErrExists = errors.New("the directory already exists")

// Partition durably creates the directory that m describes. Its name is the last element of m.Path.
// Partition returns ErrExists if that name exists. A failure while the directory is being built
// leaves nothing under that name.
func Partition(ctx context.Context, m *bucket.Manifest, o Options) error {
	name := path.Base(m.Path)
	var st unix.Stat_t
	switch err := linux.Stat(o.Parent, name, &st); {
	case err == nil:
		return fmt.Errorf("%s: %w", name, ErrExists)
	case !errors.Is(err, unix.ENOENT):
		return err
	}
	hidden := hiddenName()
	if err := linux.PathError("mkdir", hidden, unix.Mkdirat(o.Parent, hidden, o.DirMode())); err != nil {
		return err
	}
	err := o.populate(ctx, m, hidden)
	if err == nil {
		err = linux.Rename(o.Parent, hidden, o.Parent, name, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		return errors.Join(err, remove(o.Parent, hidden))
	}
	return durable.SyncDir(o.Parent)
}

// hiddenName returns a random name that a tierfs mount hides from the broker.
func hiddenName() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return durable.TempPrefix + hex.EncodeToString(b[:])
}

// RemovePartial removes the partially built directories that a crash has left in parent.
func RemovePartial(parent int) error {
	names, err := linux.Names(parent)
	if err != nil {
		return err
	}
	for _, name := range names {
		if durable.IsTemp(name) {
			if err := remove(parent, name); err != nil {
				return err
			}
		}
	}
	return nil
}

func remove(parent int, name string) error {
	return os.RemoveAll(fmt.Sprintf("/proc/self/fd/%d/%s", parent, name))
}

// populate writes all files of the directory, and makes them durable.
func (o Options) populate(ctx context.Context, m *bucket.Manifest, name string) error {
	dir, err := linux.Open(o.Parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := o.writeSegments(ctx, dir, m); err != nil {
		return err
	}
	if o.Active != nil {
		err = o.Active(dir)
	} else {
		err = o.writeEmpty(dir, m.Next, m.Layout)
	}
	if err != nil {
		return err
	}
	for _, start := range m.Empty {
		if err := o.writeEmpty(dir, start, m.Layout); err != nil {
			return err
		}
	}
	for name, content := range m.Files {
		if err := o.writeFile(dir, name, content, time.Now()); err != nil {
			return err
		}
	}
	if o.Finish != nil {
		if err := o.Finish(dir); err != nil {
			return err
		}
	}
	state := backing.PartitionStateOf(m)
	state.Attach = o.Attach
	if err := backing.WriteJSON(dir, backing.PartitionFile, state); err != nil {
		return err
	}
	if err := o.SetOwner(dir, name, o.DirMode()); err != nil {
		return err
	}
	if o.Sync != nil {
		return o.Sync()
	}
	return linux.PathError("syncfs", name, unix.Syncfs(dir)) // one syncfs instead of an fsync per file
}

// writeSegments writes all segments. It continues after an unusable segment, so that the caller
// learns of all unusable segments in one pass.
func (o Options) writeSegments(ctx context.Context, dir int, m *bucket.Manifest) error {
	var unusable atomic.Pointer[error]
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(fetchers * max(1, o.speedup))
	for i := range m.Records {
		if each.Err() != nil {
			break
		}
		g.Go(func() error {
			err := o.writeSegment(each, dir, m, i)
			if errors.Is(err, catalog.ErrUnusable) {
				unusable.Store(&err)
				return nil
			}
			return err
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil || unusable.Load() == nil {
		return err
	}
	return *unusable.Load()
}

// writeSegment writes a segment's sidecar files, and its marker or its local data.
func (o Options) writeSegment(ctx context.Context, dir int, m *bucket.Manifest, i int) error {
	rec := m.Records[i]
	modified := modifiedAt(rec.MaxTimestamp)
	err := o.writeSidecars(ctx, dir, m, i, modified)
	if err != nil {
		return err
	}
	if write := o.Local[i]; write != nil {
		err = o.create(dir, backing.SegmentName(rec.Start), modified, func(f *os.File) error { return write(ctx, f) })
	} else {
		content := rec.Marshal()
		err = o.writeFile(dir, backing.RemoteName(backing.SegmentName(rec.Start)), content[:], modified)
	}
	if err != nil {
		return err
	}
	if o.OnSegment != nil {
		o.OnSegment()
	}
	return nil
}

// writeSidecars downloads and writes a segment's sidecar files.
func (o Options) writeSidecars(ctx context.Context, dir int, m *bucket.Manifest, i int, modified time.Time) error {
	if o.Reserve != nil {
		release, err := o.Reserve(ctx, i)
		if err != nil {
			return err
		}
		defer release()
	}
	baseName := segment.FormatBaseOffset(m.Records[i].Start)
	files, err := o.Sidecars(ctx, i)
	if err != nil {
		return err
	}
	for _, suffix := range indexSuffixes(m.Layout) { // if one is missing, Kafka reads the whole segment
		if _, ok := files[suffix]; !ok {
			if err := o.writeFile(dir, baseName+suffix, nil, modified); err != nil {
				return err
			}
		}
	}
	for suffix, content := range files {
		if err := o.writeFile(dir, baseName+suffix, content, modified); err != nil {
			return err
		}
	}
	return nil
}

// indexSuffixes returns the suffixes of the index files that each segment of a broker has.
func indexSuffixes(kind layout.Kind) []string {
	if kind == layout.Iggy {
		return []string{bucket.IndexSuffix}
	}
	return []string{bucket.IndexSuffix, bucket.TimeIndexSuffix}
}

// WriteEmpty writes an empty Kafka segment and its indexes. It is meant for [Options.Finish].
func (o Options) WriteEmpty(dir int, start uint64) error {
	return o.writeEmpty(dir, start, layout.Kafka)
}

// writeEmpty writes an empty segment and its indexes.
func (o Options) writeEmpty(dir int, start uint64, kind layout.Kind) error {
	for _, suffix := range append(indexSuffixes(kind), bucket.LogSuffix) {
		if err := o.writeFile(dir, segment.FormatBaseOffset(start)+suffix, nil, time.Now()); err != nil {
			return err
		}
	}
	return nil
}

// modifiedAt derives a segment's mtime from its largest timestamp, in µs. Brokers use the mtime if
// records have no timestamps.
func modifiedAt(maxTimestamp int64) time.Time {
	now := time.Now()
	if t := time.UnixMicro(maxTimestamp); maxTimestamp > 0 && t.Before(now) {
		return t
	}
	return now
}

// writeFile creates or overwrites a file, without syncing it.
func (o Options) writeFile(dir int, name string, content []byte, modified time.Time) error {
	return o.create(dir, name, modified, func(f *os.File) error {
		_, err := f.WriteAt(content, 0)
		return err
	})
}

func (o Options) create(dir int, name string, modified time.Time, write func(*os.File) error) error {
	fd, err := linux.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC|unix.O_NOFOLLOW|unix.O_CLOEXEC, o.FileMode())
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), name)
	if err = write(f); err == nil {
		err = o.SetOwner(fd, name, o.FileMode())
	}
	if err == nil {
		at := unix.NsecToTimespec(modified.UnixNano())
		err = linux.PathError("set times", name,
			unix.UtimesNanoAt(dir, name, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW))
	}
	return errors.Join(err, f.Close())
}

// FileMode returns the mode of a new file: the broker's, and readable for those who inherit write permission.
func (o Options) FileMode() uint32 {
	return cmp.Or(o.BrokerMode&0o666, defaultMode) | 0o600 | o.inheritedMode()<<1
}

// DirMode returns the mode of a new directory, which the readers of its files may search.
func (o Options) DirMode() uint32 { return o.FileMode() | (o.FileMode()&0o444)>>2 }

// SetOwner sets the owner and mode of an open file or directory that the broker sees.
func (o Options) SetOwner(fd int, name string, mode uint32) error {
	if o.UID != os.Geteuid() || o.GID != os.Getegid() {
		if err := linux.PathError("chown", name, unix.Fchown(fd, o.UID, o.GID)); err != nil {
			return err
		}
	}
	return linux.PathError("chmod", name, unix.Fchmod(fd, mode|o.inheritedMode()))
}

// inheritedMode returns the write permissions that a broker needs if it is not the log directory's
// owner. In a pod, the directory often belongs to root. The group's bit is also the mask of an ACL.
func (o Options) inheritedMode() uint32 {
	// A directory that everyone may write to does not show that the broker needs its group.
	isForGroup := o.RootMode&unix.S_ISGID != 0 || o.RootMode&0o002 == 0
	switch {
	case o.UID == 0:
		return o.RootMode & 0o022
	case isForGroup:
		return o.RootMode & 0o020
	}
	return 0
}

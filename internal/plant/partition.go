package plant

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

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/segment"
)

// Options say where a directory is made, and whose it is.
type Options struct {
	Parent int // descriptor of the directory in which it is made
	// UID and GID own everything that a broker sees.
	UID, GID int
	// Beside returns the files beside the segment of a record, by their suffixes.
	Beside func(ctx context.Context, record int) (map[string][]byte, error)
	// Local has the segments that become local files instead of markers, by the index of their
	// record. Each function writes its segment's bytes.
	Local map[int]func(ctx context.Context, to *os.File) error
	// Planted is told of each segment. It may be nil, and is called in parallel.
	Planted func()
	// Finish adds further files to the directory before it is synced. It may be nil.
	Finish func(dir int) error
}

const (
	fetchers = 16 // segments whose files are fetched at once
	dirMode  = 0o755
	fileMode = 0o644

	timeIndexSuffix = ".timeindex"
)

// ErrExists: there is a directory of that name.
var ErrExists = errors.New("the directory already exists")

// Partition makes the directory that m describes, durably. Its name is the last one of m.Path. It fails with ErrExists if
// something has that name. After any other error nothing has it.
func Partition(ctx context.Context, m *source.Manifest, o Options) error {
	name := path.Base(m.Path)
	var st unix.Stat_t
	switch err := sys.Stat(o.Parent, name, &st); {
	case err == nil:
		return fmt.Errorf("%s: %w", name, ErrExists)
	case !errors.Is(err, unix.ENOENT):
		return err
	}
	hidden := hiddenName()
	if err := sys.PathError("mkdir", hidden, unix.Mkdirat(o.Parent, hidden, dirMode)); err != nil {
		return err
	}
	err := o.fill(ctx, m, hidden)
	if err == nil {
		err = sys.Rename(o.Parent, hidden, o.Parent, name, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		return errors.Join(err, remove(o.Parent, hidden))
	}
	return durable.SyncDir(o.Parent)
}

// hiddenName is one that neither a broker nor a mount of tierfs shows.
func hiddenName() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails, see its doc
	return durable.TempPrefix + hex.EncodeToString(b[:])
}

// Sweep removes what a crash has left of directories that were being made below a parent.
func Sweep(parent int) error {
	names, err := sys.Names(parent)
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

// fill writes everything and makes it durable.
func (o Options) fill(ctx context.Context, m *source.Manifest, name string) error {
	dir, err := sys.Open(o.Parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := o.segments(ctx, dir, m); err != nil {
		return err
	}
	for _, start := range append([]uint64{m.Next}, m.Empty...) {
		if err := o.empty(dir, start, m.Layout); err != nil {
			return err
		}
	}
	for name, content := range m.Files {
		if err := o.file(dir, name, content, time.Now()); err != nil {
			return err
		}
	}
	if o.Finish != nil {
		if err := o.Finish(dir); err != nil {
			return err
		}
	}
	if err := source.WriteJSON(dir, source.PartitionFile, source.PartitionState{Incarnation: m.Incarnation}); err != nil {
		return err
	}
	if err := o.own(dir, name, dirMode); err != nil {
		return err
	}
	return sys.PathError("syncfs", name, unix.Syncfs(dir)) // one wait instead of one for each file
}

// segments writes all segments. It tries the rest after an unusable one, so that the caller learns
// of all of them in one pass.
func (o Options) segments(ctx context.Context, dir int, m *source.Manifest) error {
	var unusable atomic.Pointer[error]
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(fetchers)
	for i := range m.Records {
		if each.Err() != nil {
			break
		}
		g.Go(func() error {
			err := o.segment(each, dir, m, i)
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

// segment writes the record of a segment and the files beside it.
func (o Options) segment(ctx context.Context, dir int, m *source.Manifest, i int) error {
	rec := m.Records[i]
	modified, stem := modifiedAt(rec.MaxTimestamp), segment.Stem(rec.Start)
	files, err := o.Beside(ctx, i)
	if err != nil {
		return err
	}
	for _, suffix := range indexSuffixes(m.Layout) { // if one is missing, Kafka reads the whole segment
		if _, ok := files[suffix]; !ok {
			if err := o.file(dir, stem+suffix, nil, modified); err != nil {
				return err
			}
		}
	}
	for suffix, content := range files {
		if err := o.file(dir, stem+suffix, content, modified); err != nil {
			return err
		}
	}
	if write := o.Local[i]; write != nil {
		err = o.create(dir, source.SegmentName(rec.Start), modified, func(f *os.File) error { return write(ctx, f) })
	} else {
		content := rec.Marshal()
		err = o.file(dir, source.RemoteName(source.SegmentName(rec.Start)), content[:], modified)
	}
	if err != nil {
		return err
	}
	if o.Planted != nil {
		o.Planted()
	}
	return nil
}

// indexSuffixes returns the suffixes of the index files that each segment of a broker has.
func indexSuffixes(kind layout.Kind) []string {
	if kind == layout.Iggy {
		return []string{source.IndexSuffix}
	}
	return []string{source.IndexSuffix, timeIndexSuffix}
}

// empty writes a segment without a byte.
func (o Options) empty(dir int, start uint64, kind layout.Kind) error {
	for _, suffix := range append(indexSuffixes(kind), source.LogSuffix) {
		if err := o.file(dir, segment.Stem(start)+suffix, nil, time.Now()); err != nil {
			return err
		}
	}
	return nil
}

// modifiedAt is when a segment was written last, by the largest timestamp in it, in µs. Brokers go by it where records have none.
func modifiedAt(maxTimestamp int64) time.Time {
	now := time.Now()
	if t := time.UnixMicro(maxTimestamp); maxTimestamp > 0 && t.Before(now) {
		return t
	}
	return now
}

// file writes a file that is not durable yet, in place of what was there.
func (o Options) file(dir int, name string, content []byte, modified time.Time) error {
	return o.create(dir, name, modified, func(f *os.File) error {
		_, err := f.WriteAt(content, 0)
		return err
	})
}

func (o Options) create(dir int, name string, modified time.Time, write func(*os.File) error) error {
	fd, err := sys.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC|unix.O_NOFOLLOW|unix.O_CLOEXEC, fileMode)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), name)
	if err = write(f); err == nil {
		err = o.own(fd, name, fileMode)
	}
	if err == nil {
		at := unix.NsecToTimeval(modified.UnixNano())
		err = sys.PathError("set times", name, unix.Futimes(fd, []unix.Timeval{at, at}))
	}
	return errors.Join(err, f.Close())
}

// own gives an open file its owner and mode.
func (o Options) own(fd int, name string, mode uint32) error {
	if o.UID != os.Geteuid() || o.GID != os.Getegid() {
		if err := sys.PathError("chown", name, unix.Fchown(fd, o.UID, o.GID)); err != nil {
			return err
		}
	}
	return sys.PathError("chmod", name, unix.Fchmod(fd, mode))
}

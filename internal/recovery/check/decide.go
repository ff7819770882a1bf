package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// An operator who names a damaged or missing segment decides between the file and its object. That
// decision can be wrong too, so the other side goes into the partition's [backing.ReplacedDir].

// A Decision chooses one side of a segment.
type Decision struct {
	File       string // the segment's path below the backing directory
	KeepObject bool   // otherwise the local state stays
}

// Decide carries out a decision, and describes what it has done. The directory must not be mounted.
func Decide(ctx context.Context, o Options, d Decision) (done string, err error) {
	name := path.Base(d.File)
	if _, isSegment := backing.SegmentBaseOffset(name); !isSegment || !filepath.IsLocal(d.File) || name == d.File {
		return "", fmt.Errorf("%s is not a segment of a partition in the directory; name one as in orders-0/%s", d.File, backing.SegmentName(0))
	}

	o.Report = func(Finding) {} // the check that follows reports them
	c := &checker{Options: o, partitions: map[marker.Incarnation]bool{}}
	if err := c.checkState(); err != nil {
		return "", err
	}

	s := &contested{checker: c, name: name, partition: path.Dir(path.Clean(d.File))}
	s.dir, err = linux.Open(o.Root, s.partition, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return "", fmt.Errorf("%s: %w", d.File, err)
	}
	defer unix.Close(s.dir)
	if err := s.load(); err != nil {
		return "", fmt.Errorf("%s %w", d.File, err)
	}

	decide := s.keepLocal
	if d.KeepObject {
		decide = s.keepObject
	}
	done, err = decide(ctx)
	if err != nil {
		return "", fmt.Errorf("%s: %w", d.File, err)
	}
	return done, nil
}

// contested is a segment that differs from its object, or is missing.
type contested struct {
	*checker
	dir             int
	partition, name string

	stored  remote.Segment
	marked  unix.Stat_t // of N.uploaded
	missing bool
	starts  []uint64    // of the directory's segments, in ascending order
	like    unix.Stat_t // has the owner and the mode for new files
}

// load fails with the rest of a sentence about the file, unless that may differ from its object.
func (s *contested) load() error {
	const hint = "; `tierfs check` lists the damaged segments"
	rec, err := marker.Read(s.dir, backing.UploadedName(s.name))
	if err == nil {
		err = linux.Stat(s.dir, backing.UploadedName(s.name), &s.marked)
	}
	isRemote, _ := linux.Exists(s.dir, backing.RemoteName(s.name))
	registration, registered := s.registry[rec.Incarnation]
	switch {
	case errors.Is(err, fs.ErrNotExist), isRemote:
		return errors.New("is not a local segment that has an object" + hint)
	case err != nil:
		return fmt.Errorf("has an unusable marker: %w", err)
	case !registered:
		return errors.New("belongs to an unknown partition; run `tierfs check --repair --from STORE DIR` first")
	}
	s.stored = remote.Of(registration, rec)

	var st unix.Stat_t
	err = linux.Stat(s.dir, s.name, &st)
	s.missing = errors.Is(err, fs.ErrNotExist)
	if err != nil && !s.missing {
		return fmt.Errorf("cannot be inspected: %w", err)
	}
	modified := st.Size != rec.Size || st.Mtim.Nano() > s.marked.Mtim.Nano()
	if !modified && backing.ReadDamage(s.dir, s.name) == backing.NoDamage {
		return errors.New("has not changed since its upload" + hint)
	}

	if err := s.loadNeighbors(); err != nil {
		return fmt.Errorf("is in an unreadable directory: %w", err)
	}
	return nil
}

func (s *contested) loadNeighbors() error {
	names, err := linux.Names(s.dir)
	if err != nil {
		return err
	}
	files := map[string]bool{}
	for _, name := range names {
		files[name] = true
	}
	s.starts = segmentStarts(files)

	// The file itself may be one that root has created.
	if len(s.starts) > 0 && linux.Stat(s.dir, backing.SegmentName(slices.Max(s.starts)), &s.like) == nil {
		return nil
	}
	err = unix.Fstat(s.dir, &s.like)
	s.like.Mode &= 0o660
	return err
}

// keepLocal sets the object aside, and has the next mount delete it from the store.
func (s *contested) keepLocal(ctx context.Context) (string, error) {
	done := "gave up its object, which the next mount deletes from the store"
	aside, err := s.download(ctx, ".object")
	switch {
	case err == nil:
		done += "; its bytes are now in " + path.Join(s.partition, aside)
	case !objstore.IsObjectFault(err): // a lost object has nothing to set aside
		return "", err
	}

	if !s.missing {
		return done, backing.GiveUpObject(s.dir, s.name)
	}
	if s.Rules != nil { // a lone index would count as a lost segment
		index := strings.TrimSuffix(s.name, path.Ext(s.name)) + s.Rules.IndexSuffix()
		if err := durable.Unlink(s.dir, index); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	return done, backing.WriteDamage(s.dir, s.name, backing.KeepLocal)
}

// keepObject makes the object the segment, with its index files, and sets the file aside.
func (s *contested) keepObject(ctx context.Context) (string, error) {
	rec := s.stored.Marker
	if other, overlaps := s.overlappingSegment(); overlaps {
		return "", fmt.Errorf("its object has the offsets %d to %d, and would overlap the segment %s; only --keep-local is possible",
			rec.Start, rec.End, backing.SegmentName(other))
	}
	if s.isOpen() {
		return "", errors.New("a program has the partition's segments open; stop the broker, and run the command again")
	}

	indexes, err := s.stored.IndexFiles(ctx, s.Store)
	if err != nil {
		return "", err
	}

	// A broker may run on a directory that was handed back, so no segment of it may be remote.
	handedBack, err := backing.IsPacked(s.Root)
	if err != nil {
		return "", err
	}
	done := "is back from its object"
	if s.missing && !handedBack {
		err = s.makeRemote(ctx)
	} else {
		done, err = s.replaceByDownload(ctx)
	}
	if err != nil {
		return "", err
	}

	for suffix, content := range indexes {
		if err := createLike(s.dir, segment.FormatBaseOffset(rec.Start)+suffix, content, &s.like); err != nil {
			return "", err
		}
	}
	return done, nil
}

// makeRemote turns the marker of a missing segment into a remote segment, without a download.
func (s *contested) makeRemote(ctx context.Context) error {
	if _, err := s.Store.Head(ctx, s.stored.Key()); err != nil {
		return fmt.Errorf("look for %s: %w", s.stored.Key(), err)
	}
	name := backing.UploadedName(s.name)
	if err := errors.Join(likeFile(s.dir, name, &s.like), backing.WriteDamage(s.dir, s.name, backing.NoDamage)); err != nil {
		return err
	}
	return durable.Rename(s.dir, name, s.dir, backing.RemoteName(s.name))
}

func (s *contested) replaceByDownload(ctx context.Context) (string, error) {
	aside, err := s.download(ctx, ".local")
	if err != nil {
		return "", err
	}

	done := "is now its object; the replaced file is " + path.Join(s.partition, aside)
	flags := uint(unix.RENAME_EXCHANGE)
	if s.missing {
		done = "is back from its object"
		flags = unix.RENAME_NOREPLACE
	}
	if err := linux.Rename(s.dir, aside, s.dir, s.name, flags); err != nil {
		return "", err
	}
	_ = linux.Unlink(s.dir, backing.ReplacedDir, unix.AT_REMOVEDIR) // fails unless it is empty

	if err := durable.SyncDir(s.dir); err != nil {
		return "", err
	}
	return done, backing.WriteDamage(s.dir, s.name, backing.NoDamage)
}

// overlappingSegment returns the base offset of another segment that has offsets of the object. The
// cleaner, for example, merges the segments around a missing one.
func (s *contested) overlappingSegment() (uint64, bool) {
	rec := s.stored.Marker
	if i, _ := slices.BinarySearch(s.starts, rec.Start+1); i < len(s.starts) && s.starts[i] <= rec.End {
		return s.starts[i], true
	}
	if i, _ := slices.BinarySearch(s.starts, rec.Start); i > 0 {
		return s.starts[i-1], s.lastOffset(s.starts[i-1]) >= rec.Start
	}
	return 0, false
}

// lastOffset returns the last offset of a segment's marker, or of its batches before any damage.
func (s *contested) lastOffset(start uint64) (last uint64) {
	name := backing.SegmentName(start)
	fd, err := linux.Open(s.dir, name, unix.O_RDONLY, 0)
	if err != nil {
		rec, _ := marker.Read(s.dir, backing.RemoteName(name))
		return rec.End
	}
	file := os.NewFile(uintptr(fd), name)
	defer file.Close()

	if info, err := file.Stat(); err == nil {
		_, _ = segment.Walk(file, info.Size(), start, s.format(), func(b segment.Batch) error {
			last = b.Last
			return nil
		})
	}
	return last
}

// isOpen reports whether a broker runs on the directory, as it may after a hand-back. The kernel grants
// no lease on a file that is open elsewhere, and a broker keeps its last segment open.
func (s *contested) isOpen() bool {
	if len(s.starts) == 0 {
		return false
	}
	fd, err := linux.Open(s.dir, backing.SegmentName(slices.Max(s.starts)), unix.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK)
	return errors.Is(err, unix.EAGAIN)
}

// download writes the object to a new file in [backing.ReplacedDir], whose name ends in suffix. It returns
// that file's path below the partition.
func (s *contested) download(ctx context.Context, suffix string) (string, error) {
	dir, err := backing.MkdirAsOwner(s.dir, backing.ReplacedDir)
	if err != nil {
		return "", err
	}
	defer unix.Close(dir)

	name := s.name + suffix
	fd, err := linux.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, 0o600)
	for k := 2; errors.Is(err, fs.ErrExist); k++ {
		name = fmt.Sprintf("%s.%d%s", s.name, k, suffix)
		fd, err = linux.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, 0o600)
	}
	if err != nil {
		return "", err
	}

	file := os.NewFile(uintptr(fd), name)
	err = errors.Join(s.copyObject(ctx, file), linux.SetTimes(fd, linux.TimesOf(&s.marked)), file.Close())
	if err == nil {
		err = errors.Join(likeFile(dir, name, &s.like), durable.SyncDir(dir))
	}
	if err != nil {
		return "", errors.Join(err, linux.Unlink(dir, name, 0))
	}
	return path.Join(backing.ReplacedDir, name), nil
}

func (s *contested) copyObject(ctx context.Context, to io.Writer) error {
	body, err := s.stored.Reader(s.Store).Stream(ctx, 0, s.stored.Marker.Size)
	if err != nil {
		return fmt.Errorf("read %s: %w", s.stored.Key(), err)
	}
	defer body.Close()

	hash := xxh3.New()
	if _, err := io.Copy(to, s.stored.Served(io.TeeReader(body, hash))); err != nil {
		return fmt.Errorf("download %s: %w", s.stored.Key(), err)
	}
	if !s.stored.HasDigest(s.Store, hash.Sum128().Bytes()) {
		return fmt.Errorf("object %s %w", s.stored.Key(), objstore.ErrDigest)
	}
	return nil
}

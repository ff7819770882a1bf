package tier

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/segment"
)

// besideFile tells whether a file beside a segment is still the one that was read.
type besideFile struct {
	suffix       string
	inode        uint64
	size         int64
	mtime, ctime unix.Timespec
}

// lookBeside notes which files are beside the segment, and fails with a [*Refused]
// while one is being written.
func (u *Upload) lookBeside(start uint64) (found []besideFile, err error) {
	dir, err := u.v.openDir(u.p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	for _, suffix := range u.v.Broker().SideSuffixes() {
		f, there, err := u.v.lookBesideFile(dir, segment.Stem(start), suffix)
		if err != nil {
			return nil, err
		}
		if there {
			found = append(found, f)
		}
	}
	return found, nil
}

func (v *Volume) lookBesideFile(dir int, stem, suffix string) (f besideFile, there bool, err error) {
	var st unix.Stat_t
	err = sys.Stat(dir, stem+suffix, &st)
	if errors.Is(err, unix.ENOENT) {
		return f, false, nil
	}
	if err != nil {
		return f, false, err
	}
	dirty, err := v.dirty(dir, stem+suffix)
	if err != nil {
		return f, false, err
	}
	if dirty {
		return f, false, refuse(ReasonSideFile)
	}
	return besideFile{suffix, st.Ino, st.Size, st.Mtim, st.Ctim}, true, nil
}

// dirty reports whether a file was written through the mount since its last fsync
// or close, or is being written now.
func (v *Volume) dirty(dir int, name string) (bool, error) {
	h, err := handle.At(dir, name)
	if err != nil {
		return false, err
	}
	f := v.known(h)
	return f != nil && (f.dirty.Load() || f.mutating.Load() > 0), nil
}

// openBeside opens the files beside the segment.
func (u *Upload) openBeside(s Segment) error {
	dir, err := u.v.openDir(u.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	rules := u.v.Broker()
	for _, suffix := range rules.SideSuffixes() {
		if err := u.openSideFile(dir, segment.Stem(s.Start), suffix); err != nil {
			return err
		}
	}
	if anchor := rules.AnchorSuffix(); anchor != "" {
		var st unix.Stat_t
		err := sys.Stat(dir, segment.Stem(s.Next)+anchor, &st)
		u.anchored = err == nil
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	return nil
}

// openSideFile opens one of them. What is no regular file is none of the broker's: it
// is left out, and never waited for.
func (u *Upload) openSideFile(dir int, stem, suffix string) error {
	name := stem + suffix
	fd, err := sys.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENXIO): // a symbolic link, a socket
		u.v.log.Warn("a file beside a segment is no regular file; it is not uploaded", "file", name)
		return nil
	case err != nil:
		return err
	}
	u.fds = append(u.fds, fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", name, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		u.v.log.Warn("a file beside a segment is no regular file; it is not uploaded", "file", name)
		return nil
	}
	if st.Size <= maxSideFile {
		u.beside = append(u.beside, source.SideFile{Suffix: suffix, Size: st.Size, R: sys.Reader(fd)})
	}
	return nil
}

// besideIndex is the place of the segment's index in u.beside, -1 if there is none.
func (u *Upload) besideIndex() int {
	suffix := u.v.Broker().IndexSuffix()
	return slices.IndexFunc(u.beside, func(f source.SideFile) bool { return f.Suffix == suffix })
}

// proveIndex begins the proof of the index that stands beside the segment. One that cannot be read is left out.
func (u *Upload) proveIndex(size int64) *source.IndexProof {
	var raw []byte
	if i := u.besideIndex(); i >= 0 {
		f := u.beside[i]
		raw = make([]byte, f.Size)
		if n, _ := f.R.ReadAt(raw, 0); n < len(raw) {
			raw, u.beside = nil, slices.Delete(u.beside, i, i+1)
		}
	}
	return source.NewIndexProof(raw, size, u.v.Broker().Format())
}

// useIndex notes the index in the record if it fits. One that does not is left
// out: reads then go by plain offsets.
func (u *Upload) useIndex(p *source.IndexProof) {
	i := u.besideIndex()
	if i < 0 {
		return
	}
	index := u.beside[i]
	u.beside = slices.Delete(u.beside, i, i+1)
	if p.Err() != nil {
		u.v.log.Warn("an index does not fit its segment; it is not used", "segment", u.home.name)
		return
	}
	u.Record.IndexSize = index.Size
	u.beside = slices.Insert(u.beside, 0, index)
}

package reader

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"weak"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// openedStartFile is an open start file.
type openedStartFile struct {
	*backing.StartFile
	content *[]byte // the whole file; nil if it is larger than smallStartFile
	fd      int
}

// smallStartFile is the size in bytes up to which a start file is read completely when it is
// opened. Most start files have two to five pages.
const smallStartFile = 64 << 10

func (f openedStartFile) close() { _ = unix.Close(f.fd) }

func openStartFile(dir int, name string, rec marker.Marker) (openedStartFile, error) {
	fd, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return openedStartFile{}, err
	}
	f := openedStartFile{fd: fd}
	var file io.ReaderAt = linux.Reader(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) == nil && st.Size <= smallStartFile {
		content := make([]byte, st.Size)
		if n, _ := file.ReadAt(content, 0); n == len(content) { // ReadStartFile reports any error
			f.content = &content
			file = bytes.NewReader(content)
		}
	}
	f.StartFile, err = backing.ReadStartFile(file, rec)
	if err != nil {
		_ = unix.Close(fd)
	}
	return f, err
}

// startPages serves the ranges of a remote segment that its start file contains.
type startPages struct {
	files *StartFiles
	table *backing.StartFile
	dir   linux.Handle
	name  string
	// content caches the whole file until the next run of Go's garbage collector. A starting broker
	// reads two or more pages of each segment in quick succession.
	content weak.Pointer[[]byte]
}

// pagesOf returns the ranges of a remote segment that its start file has, or nil.
func (s *StartFiles) pagesOf(rec marker.Marker, b Sidecars) *startPages {
	name, ok := backing.StartName(b.Name)
	if !ok {
		return nil
	}
	dir, err := s.disk.OpenDir(b.Dir)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)
	f, err := openStartFile(dir, name, rec)
	if err != nil {
		if !errors.Is(err, unix.ENOENT) {
			s.log.Warn("broker startup is reading a segment from the store", "segment", b.Name, "err", err)
		}
		return nil
	}
	defer f.close()
	return &startPages{s, f.StartFile, b.Dir, name, weak.Make(f.content)}
}

// readAt fills p if the start file has the whole range, and reports whether it did.
func (s *startPages) readAt(p []byte, off int64) bool {
	if !s.table.Has(off, int64(len(p))) {
		return false
	}
	err := s.read(p, off)
	if err != nil {
		s.files.log.Warn("cannot read a segment's startup file; reading from the store instead", "file", s.name, "err", err)
	}
	return err == nil
}

func (s *startPages) read(p []byte, off int64) error {
	if content := s.content.Value(); content != nil {
		return s.table.ReadAt(bytes.NewReader(*content), p, off)
	}
	dir, err := s.files.disk.OpenDir(s.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	fd, err := linux.Open(dir, s.name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the startup file: %w", err)
	}
	defer unix.Close(fd)
	return s.table.ReadAt(linux.Reader(fd), p, off)
}

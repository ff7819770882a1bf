package chunkcache

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	chunksDir  = "chunks"
	accessFile = "access"
	partSuffix = ".part"
	tagFile    = "CACHEDIR.TAG"
	// tagText tells backup programs to skip the directory (https://bford.info/cachedir/).
	tagText = "Signature: 8a477f597d28d172789f06886806bc55\n# This directory holds copies of objects that tierfs can fetch again.\n"
)

// disk is the cache directory. All paths are relative to its descriptor. Errors name the operation
// and the file.
type disk struct{ dir int }

// dirName returns the name of an object's directory, which consists of the object's hash and, for
// human readers, the end of its key.
func dirName(h hash, key string) string {
	const readable = 160
	if len(key) > readable {
		key = key[len(key)-readable:]
	}
	return fmt.Sprintf("%x-%s", h[:], strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '.', r == '-', r == '_':
			return r
		}
		return '_'
	}, key))
}

// parseDirName returns the hash at the beginning of a directory's name.
func parseDirName(name string) (h hash, ok bool) {
	digits, _, found := strings.Cut(name, "-")
	if !found || len(digits) != 2*len(h) || digits != strings.ToLower(digits) {
		return h, false
	}
	_, err := hex.Decode(h[:], []byte(digits))
	return h, err == nil
}

// filePath returns the path of e's file in the cache's directory.
func filePath(e *extent) string { return chunksDir + "/" + e.obj.dir + "/" + fileName(e) }

func (d disk) open(path string, flags int) (int, error) { return linux.Open(d.dir, path, flags, 0o600) }

// create creates a new file, and its directories if they are missing. It retries because another
// goroutine may be removing the directories concurrently.
func (d disk) create(dir, name string) (fd int, err error) {
	object := chunksDir + "/" + dir
	for range 10 {
		fd, err = d.open(object+"/"+name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL)
		if !errors.Is(err, unix.ENOENT) {
			return fd, err
		}
		for _, p := range []string{chunksDir, object} {
			err := linux.Mkdir(d.dir, p, 0o700)
			if err != nil && !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENOENT) {
				return -1, err
			}
		}
	}
	return fd, err
}

// maxHeadroom caps the space that the cache leaves free on its disk, which may also contain the
// broker's files. The headroom is a 32nd of the disk or maxHeadroom, whichever is less.
const maxHeadroom = 1 << 30

// maxInodeHeadroom does the same for inodes, of which the cache leaves an eighth. The share is larger
// because eviction frees no inodes, and the status warns when a tenth is left.
const maxInodeHeadroom = 1 << 16

// usage returns the size of the disk, and how much more of it the cache may use.
func (d disk) usage() (diskUsage, error) {
	disk, err := linux.SpaceOf(d.dir)
	if err != nil {
		return diskUsage{}, fmt.Errorf("check free space: %w", err)
	}
	return diskUsage{
		size: disk.Size, free: disk.Available - min(maxHeadroom, disk.Size/32), isKnown: true,
		freeInodes: disk.FreeInodes - min(maxInodeHeadroom, disk.Inodes/8), countsInodes: disk.Inodes > 0,
	}, nil
}

// checkSpace fails with ENOSPC if the cache may not use that many more bytes and inodes.
func (d disk) checkSpace(bytes, inodes int64) error {
	u, err := d.usage()
	switch {
	case err != nil:
		return err
	case bytes > u.free:
		return fmt.Errorf("%w for %d bytes: the cache may use only %d more", unix.ENOSPC, bytes, u.free)
	case u.countsInodes && inodes > u.freeInodes:
		return fmt.Errorf("%w for %d inodes: the cache may use only %d more", unix.ENOSPC, inodes, u.freeInodes)
	}
	return nil
}

// write writes the data of a complete load to e's file, and returns the open file. If write fails,
// the next startup removes any remains of the file.
func (d disk) write(e *extent, l *load, writeData func(fd int, off int64) error) (*chunkFile, error) {
	l.sumBlocks()
	h := header{object: e.obj.hash, start: e.start, length: e.length(), nonce: e.nonce, sums: l.sums}
	fd, err := d.create(e.obj.dir, fileName(e)+partSuffix)
	if err != nil {
		return nil, err
	}
	path := filePath(e)
	b := h.marshal()
	if err = writeData(fd, int64(len(b))+e.start%blockSize); err == nil {
		err = pwrite(fd, b, 0)
	}
	if err == nil {
		err = linux.Rename(d.dir, path+partSuffix, d.dir, path, 0)
	}
	if err != nil {
		unix.Close(fd)
		linux.Unlink(d.dir, path+partSuffix, 0)
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	return &chunkFile{fd: fd, start: e.start, end: e.end, sums: h.sums}, nil
}

// read opens e's file and checks that it belongs to e. sums are its block checksums, or nil if they
// are unknown. The file is read through the page cache, because O_DIRECT had less than half the
// throughput, and larger values of mount.read_ahead made no reliable difference.
func (d disk) read(e *extent, sums []uint64) (*chunkFile, error) {
	path := filePath(e)
	fd, err := d.open(path, unix.O_RDONLY)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBadChunk, err)
	}
	f := &chunkFile{fd: fd, start: e.start, end: e.end, sums: sums}
	if err := f.check(e); err != nil {
		f.close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

func (f *chunkFile) check(e *extent) error {
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return fmt.Errorf("%w: %w", errBadChunk, err)
	}
	if st.Size != fileSize(e.start, e.length()) {
		return fmt.Errorf("%w: %d bytes", errBadChunk, st.Size)
	}
	if f.sums != nil {
		return nil
	}
	b := make([]byte, headerSize(e.start, e.length()))
	if err := pread(f.fd, b, 0); err != nil {
		return fmt.Errorf("%w: %w", errBadChunk, err)
	}
	h, err := parseHeader(b)
	if err != nil {
		return err
	}
	if h.object != e.obj.hash || h.start != e.start || h.length != e.length() || h.nonce != e.nonce {
		return fmt.Errorf("%w: the header is that of another chunk", errBadChunk)
	}
	f.sums = h.sums
	return nil
}

// unlink removes a chunk file. It is not an error if the file no longer exists or has been replaced
// by something else.
func (d disk) unlink(dir, name string) error {
	path := chunksDir + "/" + dir + "/" + name
	err := linux.Unlink(d.dir, path, 0)
	if errors.Is(err, unix.EISDIR) {
		err = linux.Unlink(d.dir, path, unix.AT_REMOVEDIR)
		if errors.Is(err, unix.ENOTEMPTY) {
			return nil
		}
	}
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	return err
}

// rmdir removes an object's directory if it is empty.
func (d disk) rmdir(dir string) {
	linux.Unlink(d.dir, chunksDir+"/"+dir, unix.AT_REMOVEDIR)
}

// list opens a directory to read its entries.
func (d disk) list(path string) (*os.File, error) {
	fd, err := d.open(path, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

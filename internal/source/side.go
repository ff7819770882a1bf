package source

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/zeebo/xxh3"
)

// A side object has all files beside a segment. It is little-endian:
//
//	the files' bytes, one file after the other
//	the directory, for each file in the same order:
//	   0 size of the file in bytes, u64
//	   8 XXH3-64 of the file's bytes, u64
//	  16 length of its suffix, u8, then the suffix
//	the trailer, 24 bytes:
//	   0 XXH3-64 of the directory and of the 16 bytes that follow here, u64
//	   8 size of the directory in bytes, u32
//	  12 version u16 = 1, 14 zeros u16
//	  16 magic "TIERFSSD"
//
// The index that a record counts (IndexSize) comes first, then the sums if there are any. So a reader gets each of them by one
// ranged GET and needs nothing else of the object.

const (
	sideMagic   = "TIERFSSD"
	sideVersion = 1
	sideTrailer = 24 // bytes
	sideEntry   = 17 // bytes in the directory before the suffix
)

// MaxSideSize is the size in bytes above which a sidecar object is refused instead of being read
// into memory. An upload leaves out files over 64 MiB, and a segment has at most four files and
// its block checksums.
const MaxSideSize = 4*64<<20 + 4<<20

// ErrSide: these bytes are no whole side object.
var ErrSide = errors.New("corrupt or truncated sidecar object")

// ErrLaterSide: a later version of tierfs wrote the side object, in a form that this one does not know.
var ErrLaterSide = errors.New("the sidecar object was written by a later version of tierfs")

// sideSuffix is what a file beside a segment can end with: the file is made anew under that name.
var sideSuffix = regexp.MustCompile(`^\.[A-Za-z0-9._-]{1,100}$`)

// SideFile is a file beside a segment.
type SideFile struct {
	Suffix string // of its name, behind the segment's stem: ".index"
	Size   int64  // bytes
	R      io.ReaderAt
}

// NewSide returns the content of a side object and its size in bytes. It reads each file once. What it returns reads the files
// again, so they must stay open and unchanged.
func NewSide(files []SideFile) (content io.ReaderAt, size int64, err error) {
	var directory []byte
	le := binary.LittleEndian
	for _, f := range files {
		if !sideSuffix.MatchString(f.Suffix) {
			return nil, 0, fmt.Errorf("unknown sidecar file suffix %q", f.Suffix)
		}
		sum := xxh3.New()
		if n, err := io.Copy(sum, io.NewSectionReader(f.R, 0, f.Size)); err != nil {
			return nil, 0, err
		} else if n != f.Size {
			return nil, 0, fmt.Errorf("%s: %w after %d of %d bytes", f.Suffix, io.ErrUnexpectedEOF, n, f.Size)
		}
		directory = le.AppendUint64(directory, uint64(f.Size))
		directory = le.AppendUint64(directory, sum.Sum64())
		directory = append(directory, byte(len(f.Suffix)))
		directory = append(directory, f.Suffix...)
		size += f.Size
	}
	end := appendSideTrailer(directory)
	parts := append(slices.Clone(files), SideFile{Size: int64(len(end)), R: bytes.NewReader(end)})
	return sideContent(parts), size + int64(len(end)), nil
}

// appendSideTrailer returns the directory with the trailer behind it.
func appendSideTrailer(directory []byte) []byte {
	le := binary.LittleEndian
	fixed := le.AppendUint32(nil, uint32(len(directory)))
	fixed = le.AppendUint16(fixed, sideVersion)
	fixed = le.AppendUint16(fixed, 0)
	fixed = append(fixed, sideMagic...)
	sum := xxh3.Hash(append(slices.Clone(directory), fixed...))
	return append(le.AppendUint64(directory, sum), fixed...)
}

// ParseSide returns the files of a whole side object by their suffixes. They share its memory. It fails with ErrSide or
// ErrLaterSide.
func ParseSide(object []byte) (map[string][]byte, error) {
	files, err := parseSide(object)
	if err != nil {
		return nil, err
	}
	out := make(map[string][]byte, len(files))
	for _, f := range files {
		out[f.suffix] = f.content
	}
	return out, nil
}

type parsedSide struct {
	suffix  string
	content []byte
}

func parseSide(b []byte) ([]parsedSide, error) {
	directory, err := sideDirectory(b)
	if err != nil {
		return nil, err
	}
	rest := b[:len(b)-sideTrailer-len(directory)]
	var files []parsedSide
	le := binary.LittleEndian
	for len(directory) > 0 {
		if len(directory) < sideEntry || len(directory) < sideEntry+int(directory[sideEntry-1]) {
			return nil, fmt.Errorf("%w: its directory is truncated", ErrSide)
		}
		size, sum, end := le.Uint64(directory), le.Uint64(directory[8:]), sideEntry+int(directory[sideEntry-1])
		suffix := string(directory[sideEntry:end])
		directory = directory[end:]
		switch {
		case !sideSuffix.MatchString(suffix), slices.ContainsFunc(files, func(f parsedSide) bool { return f.suffix == suffix }):
			return nil, fmt.Errorf("%w: file %d has the suffix %q", ErrSide, len(files), suffix)
		case size > uint64(len(rest)):
			return nil, fmt.Errorf("%w: %s has %d bytes, %d are left", ErrSide, suffix, size, len(rest))
		case xxh3.Hash(rest[:size]) != sum:
			return nil, fmt.Errorf("%w: the checksum of %s is wrong", ErrSide, suffix)
		}
		files = append(files, parsedSide{suffix, rest[:size:size]})
		rest = rest[size:]
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("%w: %d bytes belong to no file", ErrSide, len(rest))
	}
	return files, nil
}

// sideDirectory returns the directory of a side object, whose checksum is right.
func sideDirectory(b []byte) ([]byte, error) {
	le := binary.LittleEndian
	if len(b) < sideTrailer || string(b[len(b)-len(sideMagic):]) != sideMagic {
		return nil, fmt.Errorf("%w: %d bytes without a trailer", ErrSide, len(b))
	}
	trailer := b[len(b)-sideTrailer:]
	if version := le.Uint16(trailer[12:]); version > sideVersion {
		return nil, fmt.Errorf("%w: version %d", ErrLaterSide, version)
	}
	size := int64(le.Uint32(trailer[8:]))
	if size > int64(len(b)-sideTrailer) {
		return nil, fmt.Errorf("%w: its directory has %d bytes", ErrSide, size)
	}
	directory := b[len(b)-sideTrailer-int(size) : len(b)-sideTrailer]
	sum := xxh3.Hash(append(slices.Clone(directory), trailer[8:]...))
	if sum != le.Uint64(trailer) || le.Uint16(trailer[12:]) != sideVersion || le.Uint16(trailer[14:]) != 0 {
		return nil, fmt.Errorf("%w: the checksum of its directory is wrong", ErrSide)
	}
	return directory, nil
}

// sideContent reads files as if they were one, in their order.
type sideContent []SideFile

func (c sideContent) ReadAt(p []byte, off int64) (n int, err error) {
	for _, f := range c {
		if off >= f.Size {
			off -= f.Size
			continue
		}
		want := min(int64(len(p)-n), f.Size-off)
		got, err := f.R.ReadAt(p[n:n+int(want)], off)
		if n += got; int64(got) < want {
			if err == nil || errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF // the file became shorter
			}
			return n, err
		}
		if n == len(p) {
			return n, nil
		}
		off = 0
	}
	return n, io.EOF
}

package remote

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

// A sidecar object contains all sidecar files of a segment. Integers are little-endian:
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
// The index that the marker counts (IndexSize) comes first, followed by the block checksums if
// there are any. A reader therefore gets either file with one ranged GET.

const (
	sidecarMagic   = "TIERFSSD"
	sidecarVersion = 1
	sidecarTrailer = 24 // bytes
	sidecarEntry   = 17 // bytes in the directory before the suffix
)

// MaxSidecarSize is the size in bytes above which a sidecar object is refused instead of being read
// into memory. An upload leaves out files over 64 MiB, and a segment has at most four files and
// its block checksums.
const MaxSidecarSize = 4*64<<20 + 4<<20

// ErrSidecar means that bytes are not an intact sidecar object.
var ErrSidecar = errors.New("corrupt or truncated sidecar object")

// ErrNewerSidecar means that a sidecar object has an unknown format version.
var ErrNewerSidecar = errors.New("the sidecar object was written by a later version of tierfs")

// sidecarSuffix matches the suffixes that are safe in the name of a recreated file.
var sidecarSuffix = regexp.MustCompile(`^\.[A-Za-z0-9._-]{1,100}$`)

// SidecarFile is a file that the broker keeps with a segment, such as an index.
type SidecarFile struct {
	Suffix string // of its name, after the base offset: ".index"
	Size   int64  // bytes
	R      io.ReaderAt
}

// NewSidecar returns the content of a sidecar object and its size in bytes. It reads each file
// once. The result reads the files again, so they must stay open and unchanged.
func NewSidecar(files []SidecarFile) (content io.ReaderAt, size int64, err error) {
	var directory []byte
	le := binary.LittleEndian
	for _, f := range files {
		if !sidecarSuffix.MatchString(f.Suffix) {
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
	end := appendSidecarTrailer(directory)
	parts := append(slices.Clone(files), SidecarFile{Size: int64(len(end)), R: bytes.NewReader(end)})
	return sidecarContent(parts), size + int64(len(end)), nil
}

// appendSidecarTrailer returns the directory followed by the trailer.
func appendSidecarTrailer(directory []byte) []byte {
	le := binary.LittleEndian
	fixed := le.AppendUint32(nil, uint32(len(directory)))
	fixed = le.AppendUint16(fixed, sidecarVersion)
	fixed = le.AppendUint16(fixed, 0)
	fixed = append(fixed, sidecarMagic...)
	sum := xxh3.Hash(append(slices.Clone(directory), fixed...))
	return append(le.AppendUint64(directory, sum), fixed...)
}

// ParseSidecar returns the files of a whole sidecar object by their suffixes. The files share the
// object's memory. It fails with ErrSidecar or ErrNewerSidecar.
func ParseSidecar(object []byte) (map[string][]byte, error) {
	files, err := parseSidecar(object)
	if err != nil {
		return nil, err
	}
	out := make(map[string][]byte, len(files))
	for _, f := range files {
		out[f.suffix] = f.content
	}
	delete(out, tableSuffix) // it describes the segment's object, and is no file of the broker
	return out, nil
}

type parsedSidecar struct {
	suffix  string
	content []byte
}

func parseSidecar(b []byte) ([]parsedSidecar, error) {
	directory, err := sidecarDirectory(b)
	if err != nil {
		return nil, err
	}
	rest := b[:len(b)-sidecarTrailer-len(directory)]
	var files []parsedSidecar
	le := binary.LittleEndian
	for len(directory) > 0 {
		if len(directory) < sidecarEntry || len(directory) < sidecarEntry+int(directory[sidecarEntry-1]) {
			return nil, fmt.Errorf("%w: its directory is truncated", ErrSidecar)
		}
		size := le.Uint64(directory)
		sum := le.Uint64(directory[8:])
		end := sidecarEntry + int(directory[sidecarEntry-1])
		suffix := string(directory[sidecarEntry:end])
		directory = directory[end:]
		duplicate := slices.ContainsFunc(files, func(f parsedSidecar) bool { return f.suffix == suffix })
		switch {
		case !sidecarSuffix.MatchString(suffix), duplicate:
			return nil, fmt.Errorf("%w: file %d has the suffix %q", ErrSidecar, len(files), suffix)
		case size > uint64(len(rest)):
			return nil, fmt.Errorf("%w: %s has %d bytes, %d are left", ErrSidecar, suffix, size, len(rest))
		case xxh3.Hash(rest[:size]) != sum:
			return nil, fmt.Errorf("%w: the checksum of %s is wrong", ErrSidecar, suffix)
		}
		files = append(files, parsedSidecar{suffix, rest[:size:size]})
		rest = rest[size:]
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("%w: %d bytes belong to no file", ErrSidecar, len(rest))
	}
	return files, nil
}

// sidecarDirectory returns the directory of a sidecar object, after verifying its checksum.
func sidecarDirectory(b []byte) ([]byte, error) {
	le := binary.LittleEndian
	if len(b) < sidecarTrailer || string(b[len(b)-len(sidecarMagic):]) != sidecarMagic {
		return nil, fmt.Errorf("%w: %d bytes without a trailer", ErrSidecar, len(b))
	}
	trailer := b[len(b)-sidecarTrailer:]
	if version := le.Uint16(trailer[12:]); version > sidecarVersion {
		return nil, fmt.Errorf("%w: version %d", ErrNewerSidecar, version)
	}
	size := int64(le.Uint32(trailer[8:]))
	if size > int64(len(b)-sidecarTrailer) {
		return nil, fmt.Errorf("%w: its directory has %d bytes", ErrSidecar, size)
	}
	directory := b[len(b)-sidecarTrailer-int(size) : len(b)-sidecarTrailer]
	sum := xxh3.Hash(append(slices.Clone(directory), trailer[8:]...))
	if sum != le.Uint64(trailer) || le.Uint16(trailer[12:]) != sidecarVersion || le.Uint16(trailer[14:]) != 0 {
		return nil, fmt.Errorf("%w: the checksum of its directory is wrong", ErrSidecar)
	}
	return directory, nil
}

// sidecarContent reads the concatenation of files.
type sidecarContent []SidecarFile

func (c sidecarContent) ReadAt(p []byte, off int64) (n int, err error) {
	for _, f := range c {
		if off >= f.Size {
			off -= f.Size
			continue
		}
		want := min(int64(len(p)-n), f.Size-off)
		got, err := f.R.ReadAt(p[n:n+int(want)], off)
		n += got
		if int64(got) < want {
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

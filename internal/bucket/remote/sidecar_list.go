package remote

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// maxListedEnd is how many bytes at the end of a sidecar object [Segment.ListSidecar] reads. The
	// directory of any sidecar object that tierfs writes is smaller.
	maxListedEnd = 2048
	// maxListedWhole is the size up to which it reads an encoded object whole, to save the requests
	// for its table.
	maxListedWhole = 512 << 10
)

// SidecarInfo identifies the content of a sidecar file.
type SidecarInfo struct {
	Size int64  // in bytes
	Sum  uint64 // XXH3-64
}

// DescribeSidecars returns the descriptions of sidecar files, by suffix.
func DescribeSidecars(files map[string][]byte) map[string]SidecarInfo {
	infos := make(map[string]SidecarInfo, len(files))
	for suffix, content := range files {
		infos[suffix] = SidecarInfo{int64(len(content)), xxh3.Hash(content)}
	}
	return infos
}

// ListSidecar describes the stored files of the upload's sidecar object by their suffixes. It reads
// only the end of the object, and so does not verify the files. storedSize is as for
// [Segment.ReadSidecar]. ListSidecar fails like [ParseSidecar] for an invalid directory.
func (s Segment) ListSidecar(ctx context.Context, store *bucket.Bucket, storedSize int64) (map[string]SidecarInfo, error) {
	end, size, err := s.sidecarEnd(ctx, store, s.object(bucket.SidecarSuffix, storedSize))
	if err != nil {
		return nil, err
	}
	return listSidecar(end, size)
}

// sidecarEnd returns at least the last maxListedEnd bytes of an object's content, and the size of the
// content.
func (s Segment) sidecarEnd(ctx context.Context, store *bucket.Bucket, object Object) (end []byte, size int64, err error) {
	if s.Marker.Encoding == Plain {
		n := min(object.Size, maxListedEnd)
		end, err = objstore.ReadRange(ctx, store, object.Key, object.Size-n, n)
		return end, object.Size, err
	}
	if object.Size <= maxListedWhole {
		end, err = s.readSidecar(ctx, store, store, object)
		return end, int64(len(end)), err
	}
	o, err := s.encoded(store, object)
	if err != nil {
		return nil, 0, err
	}
	read := readFunc(ctx, store, object.Key)
	decoder, _, err := o.open(ctx, read)
	if err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", object.Key, err)
	}
	n := min(decoder.Size(), maxListedEnd)
	end, err = readDecoded(decoder, read, decoder.Size()-n, n)
	return end, decoder.Size(), err
}

// listSidecar decodes the directory in the last bytes of a sidecar object of the given size.
func listSidecar(end []byte, size int64) (map[string]SidecarInfo, error) {
	directory, err := sidecarDirectory(end)
	if err != nil {
		return nil, err
	}
	infos := map[string]SidecarInfo{}
	le := binary.LittleEndian
	for len(directory) > 0 {
		if len(directory) < sidecarEntry || len(directory) < sidecarEntry+int(directory[sidecarEntry-1]) {
			return nil, fmt.Errorf("%w: its directory is truncated", ErrSidecar)
		}
		next := sidecarEntry + int(directory[sidecarEntry-1])
		suffix := string(directory[sidecarEntry:next])
		if !sidecarSuffix.MatchString(suffix) || le.Uint64(directory) > uint64(size) {
			return nil, fmt.Errorf("%w: the entry for %q is invalid", ErrSidecar, suffix)
		}
		infos[suffix] = SidecarInfo{int64(le.Uint64(directory)), le.Uint64(directory[8:])}
		directory = directory[next:]
	}
	delete(infos, tableSuffix)
	return infos, nil
}

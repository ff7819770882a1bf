package iggy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// MetadataDir is the directory in the root that has the streams, topics, users and permissions.
const MetadataDir = "metadata"

const (
	snapshotFile = MetadataDir + "/snapshot.bin"
	journalFile  = MetadataDir + "/journal.wal"

	maxMetadataFile = 128 << 20 // bytes
	// maxPasses is how often the metadata is read to get the same content twice in a row.
	maxPasses = 10
)

// ErrChanging reports metadata that was different in each pass.
var ErrChanging = errors.New("the server's metadata changed during every attempt to copy it")

// Metadata returns the files of [MetadataDir] by their paths from the root. It returns none if the
// directory does not exist, and fails if the root's owner could not read one.
//
// A checkpoint replaces the snapshot, a superblock and the journal one after the other, so one pass
// can mix two states. The files never return to an earlier content. Two equal passes therefore show
// a state that existed between them, and the server recovers from that as from a crash.
func Metadata(root int, owner linux.Owner) (map[string][]byte, error) {
	return stable(func() (map[string][]byte, error) {
		files := map[string][]byte{}
		return files, readFiles(owner, root, MetadataDir, files, maxMetadataFile, IsMetadataFile)
	})
}

// stable returns the first result that read gives twice in a row.
func stable(read func() (map[string][]byte, error)) (map[string][]byte, error) {
	var before map[string][]byte
	for pass := range maxPasses {
		files, err := read()
		if err != nil {
			return nil, err
		}
		if pass > 0 && maps.EqualFunc(files, before, bytes.Equal) {
			return files, nil
		}
		before = files
	}
	return nil, ErrChanging
}

// IsMetadataFile reports whether [Metadata] would copy the file with this path from the root.
func IsMetadataFile(name string) bool {
	return fs.ValidPath(name) && path.Dir(name) == MetadataDir && !strings.HasSuffix(name, ".tmp")
}

// CompareMetadata orders two results of [Metadata] from one node. It returns 0 if they are equal,
// and a positive number if local is known to be the later one.
//
// The journal grows between two checkpoints, and each checkpoint writes a superblock with a higher
// sequence number.
func CompareMetadata(local, stored map[string][]byte) int {
	if maps.EqualFunc(local, stored, bytes.Equal) {
		return 0
	}
	order := cmp.Compare(sequence(local), sequence(stored))
	if order == 0 && bytes.Equal(local[snapshotFile], stored[snapshotFile]) {
		order = cmp.Compare(len(local[journalFile]), len(stored[journalFile]))
	}
	return cmp.Or(order, -1)
}

// sequence returns the higher sequence number of the two superblocks, or 0.
func sequence(files map[string][]byte) (n uint64) {
	const at = 8 // after the magic, the version and two reserved bytes
	for _, name := range []string{"superblock.a", "superblock.b"} {
		if b := files[path.Join(MetadataDir, name)]; len(b) >= at+8 {
			n = max(n, binary.LittleEndian.Uint64(b[at:]))
		}
	}
	return n
}

// readFiles adds the wanted regular files of the directory at to files, by their paths from parent.
// It skips a directory or a file that does not exist, and continues after an unreadable file.
func readFiles(owner linux.Owner, parent int, at string, files map[string][]byte, limit int64, wanted func(string) bool) error {
	dir, err := owner.Open(parent, at, unix.O_DIRECTORY)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	entries, err := linux.Entries(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var failure error
	for _, e := range entries {
		name := path.Join(at, e.Name())
		if !e.Type().IsRegular() || !wanted(name) {
			continue
		}
		content, err := owner.ReadFile(dir, e.Name(), limit)
		if err == nil {
			files[name] = content
		} else if !errors.Is(err, fs.ErrNotExist) {
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

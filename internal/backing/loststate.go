package backing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// ErrLostState reports that the files in .tierfs that locate a volume's objects are missing.
var ErrLostState = errors.New("the tierfs state of this directory is lost")

// CheckState verifies that .tierfs has the state that the evicted segments need. It changes
// nothing. Without the volume's identity, or with an empty registry, no evicted segment could be
// read, and creating a new identity would make the loss permanent.
//
// CheckState fails with [ErrLostState], and the message says what is missing and how to recover it.
// It fails with [ErrUnfinished] if a restore into the directory is unfinished. A directory that
// tierfs has never changed passes.
func CheckState(ctx context.Context, root int) error {
	if packed, err := IsPacked(root); packed || err != nil {
		return err // Unpack validates a packed state
	}
	if begun, _, err := Restoring(root); begun || err != nil {
		return cmp.Or(err, ErrUnfinished)
	}
	missing, registered, err := missingState(root)
	if missing == "" || err != nil {
		return err
	}
	e := evictedCounter{}
	if err := walk(ctx, root, "", e.count); err != nil {
		return err
	}
	switch {
	case e.segments > 0:
		return fmt.Errorf("%w: %s is missing, and the data of %s (first: %s) is only in the store; "+
			"nothing was changed; do not start a broker here; %s",
			ErrLostState, missing, english.Plural(e.segments, "evicted segment", ""), e.first, recoveryAdvice(root))
	case registered:
		return fmt.Errorf("%w: %s is missing, but %s/partitions is not empty; restore the file from a backup; because no segment is evicted, "+
			"you can instead remove %[3]s: everything is then uploaded again, and the old objects stay in the store", ErrLostState, missing, StateDir)
	}
	return nil
}

// missingState returns the path of the missing part of a volume's state, or "". registered is true
// if the registry has entries.
func missingState(root int) (missing string, registered bool, err error) {
	base, err := openDir(root, StateDir)
	if errors.Is(err, fs.ErrNotExist) {
		return StateDir, false, nil
	}
	if err != nil {
		return "", false, err
	}
	defer unix.Close(base)
	var names []string
	partitions, err := openDir(base, PartitionsDir)
	if err == nil {
		names, err = linux.Names(partitions)
		_ = unix.Close(partitions)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", false, fmt.Errorf("%s/partitions cannot be read: %w; restore it from a backup", StateDir, err)
	}
	for _, name := range names {
		if _, err := marker.ParseIncarnation(name); err == nil {
			registered = true
			break
		}
	}
	var st unix.Stat_t
	switch err := linux.Stat(base, VolumeFile, &st); {
	case errors.Is(err, fs.ErrNotExist):
		return StateDir + "/" + VolumeFile, registered, nil
	case err != nil:
		return "", false, err
	case !registered:
		return StateDir + "/partitions/*", false, nil
	}
	return "", true, nil
}

// evictedCounter counts the evicted segments in a backing directory.
type evictedCounter struct {
	segments int
	first    string // path of the first evicted segment found
}

func (e *evictedCounter) count(dir int, at string, entries []os.DirEntry) error {
	for _, entry := range entries {
		if entry.Type().IsRegular() && isMarker(dir, entry.Name()) {
			e.segments++
			if e.segments == 1 {
				e.first = path.Join(at, entry.Name())
			}
		}
	}
	return nil
}

// isMarker reports whether a backing file is an evicted segment, including a segment whose eviction
// was interrupted by a crash. The suffix is not enough, because an unrelated file may also end in
// .remote.
func isMarker(dir int, name string) bool {
	base, ok := strings.CutSuffix(name, RemoteSuffix)
	if !ok || strings.HasPrefix(name, StateDir) {
		return false
	}
	if _, suffix, ok := segment.ParseBaseOffset(base); ok && suffix == "" {
		return true
	}
	_, err := marker.Read(dir, name)
	return err == nil
}

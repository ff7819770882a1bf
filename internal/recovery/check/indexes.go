package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/marker"
)

// Iggy does not start if a segment has no index. If the index of a sealed segment is empty, Iggy
// reads that whole segment at every startup and never refills the index.

// needsIndex reports whether the broker does not start on a segment without an index.
func needsIndex(rules *layout.Broker) bool {
	return rules != nil && rules.NeedsIndex()
}

// checkRequiredIndexes reports missing and empty indexes if the broker requires indexes.
func (c *checker) checkRequiredIndexes(l *dirScan, fd int) {
	if !needsIndex(c.Rules) {
		return
	}
	if _, why := c.Rules.Classify(l.path); why != "" {
		return
	}
	const remedy = "stop the broker, unmount, and run `tierfs check --repair --from STORE DIR`"
	starts := segmentStarts(l.files)
	for i, start := range starts {
		name := backing.SegmentName(start)
		if !l.files[name] {
			name = backing.RemoteName(name)
		}
		var index, log unix.Stat_t
		err := linux.Stat(fd, segment.FormatBaseOffset(start)+c.Rules.IndexSuffix(), &index)
		switch {
		case err == nil && (index.Size >= iggy.IndexEntry || i == len(starts)-1):
		case linux.Stat(fd, name, &log) != nil: // the broker has just deleted the segment
		case errors.Is(err, unix.ENOENT):
			l.found(MissingIndex, path.Join(l.path, name), "has no index file, without which the broker does not start", remedy)
		case err == nil && log.Size > 0:
			l.found(MissingIndex, path.Join(l.path, name), "has an empty index, so the broker reads the whole segment at every startup", remedy)
		}
	}
}

// restoreIndex downloads the index of the segment name, which is a backing file or a marker. If the
// store has no index and the broker needs one, it rebuilds the index from the segment.
func (r *repairer) restoreIndex(dir int, name string, replace bool) (string, error) {
	if strings.HasSuffix(name, backing.RemoteSuffix) {
		if done, err := r.fetchSidecars(dir, name, replace); done != "" || err != nil || !needsIndex(r.Rules) {
			return done, err
		}
	}
	var like, old unix.Stat_t
	if err := linux.Stat(dir, name, &like); err != nil {
		return "", err
	}
	ctx, cancel := stall.WithTimeout(r.ctx, objectTimeout, stall.MinRate)
	defer cancel()
	log, size, err := r.openSegment(ctx, dir, name, like.Size)
	if log == nil {
		return "", err
	}
	defer log.Close()
	start, _, _ := segment.ParseBaseOffset(name)
	reader := &trackingReader{ctx: ctx, r: log}
	index, _ := iggy.BuildIndex(reader, size, start) // empty if the segment does not verify
	if reader.failed != nil {
		return "", fmt.Errorf("read %s: %w", name, reader.failed)
	}
	file := segment.FormatBaseOffset(start) + r.Rules.IndexSuffix()
	done := "has a new index, rebuilt from the segment"
	if len(index) == 0 {
		if linux.Stat(dir, file, &old) == nil && old.Size < iggy.IndexEntry {
			return "", nil
		}
		done = "now has an empty index, because the segment is empty or fails verification: the broker starts, and reads the whole segment"
	}
	return done, r.step("index", func() error { return createLike(dir, file, index, &like) })
}

// openSegment opens the bytes of a local segment of localSize bytes, or the object of a remote one.
// It returns nil if they are unavailable for a reason that the check reports separately.
func (r *repairer) openSegment(ctx context.Context, dir int, name string, localSize int64) (io.ReadCloser, int64, error) {
	if !strings.HasSuffix(name, backing.RemoteSuffix) {
		fd, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, 0, err
		}
		return os.NewFile(uintptr(fd), name), localSize, nil
	}
	rec, err := marker.Read(dir, name)
	partition, ok := r.c.registry[rec.Incarnation]
	if err != nil || !ok {
		return nil, 0, nil
	}
	stored := remote.Of(partition, rec)
	body, err := stored.Reader(r.Store).GetRange(ctx, 0, rec.Size)
	switch {
	case objstore.IsObjectFault(err):
		return nil, 0, nil
	case err != nil:
		return nil, 0, fmt.Errorf("read %s: %w", stored.Key(), err)
	}
	return body, rec.Size, nil
}

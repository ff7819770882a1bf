package check

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// directories lists the backing directory and all directories in it, parents first. It also
// computes the total for progress reports.
func (c *checker) directories(ctx context.Context) (paths []string, err error) {
	var visit func(fd int, at string) error
	visit = func(fd int, at string) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		entries, err := linux.Entries(fd)
		if err != nil {
			return fmt.Errorf("%q: %w", at, err)
		}
		paths = append(paths, at)
		for _, e := range entries {
			switch suffix := path.Ext(e.Name()); {
			case e.IsDir() && !backing.Reserved(fd, at == "", e.Name()):
				visitChild := func(dir int) error { return visit(dir, path.Join(at, e.Name())) }
				if err := inDir(fd, e.Name(), visitChild); err != nil {
					return err
				}
			case suffix == backing.RemoteSuffix, suffix == backing.UploadedSuffix,
				c.Deep && suffix == bucket.LogSuffix:
				c.progress.Total++
			}
		}
		return nil
	}
	return paths, visit(c.Root, "")
}

// inDir opens the directory name in parent and calls do with it. It does nothing if the directory
// does not exist.
func inDir(parent int, name string, do func(dir int) error) error {
	fd, err := linux.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return do(fd)
}

// checkLocal runs the checks of a directory that need only the disk.
func (c *checker) checkLocal(ctx context.Context, at string) (*directory, error) {
	d := &directory{path: at}
	err := inDir(c.Root, path.Join(".", at), func(fd int) error {
		scanned, err := c.scan(fd, at)
		if err == nil && len(scanned.findings) > 0 { // an operation in flight can look like damage
			scanned, err = c.scan(fd, at)
		}
		if err != nil {
			return err
		}
		d = &scanned.directory
		d.query = c.logQueryOf(fd, at)
		return c.deepPartition(ctx, fd, d, scanned.files)
	})
	d.done = make(chan struct{})
	return d, err
}

// dirScan is the result of one scan of a directory.
type dirScan struct {
	directory
	files map[string]bool // names of the regular files
}

// scan checks the file names and the markers of a directory.
func (c *checker) scan(fd int, at string) (*dirScan, error) {
	entries, err := c.entries(fd)
	if err != nil {
		return nil, fmt.Errorf("%q: %w", at, err)
	}
	l := &dirScan{directory{path: at}, make(map[string]bool)}
	for _, e := range entries {
		if e.Type().IsRegular() {
			l.files[e.Name()] = true
		}
	}
	l.checkNames(fd, at, entries)
	for _, name := range slices.Sorted(maps.Keys(l.files)) {
		marked := strings.HasSuffix(name, backing.RemoteSuffix) || strings.HasSuffix(name, backing.UploadedSuffix)
		if marked && backing.Reserved(fd, at == "", name) {
			c.checkMarker(l, fd, name)
		}
	}
	c.checkFenced(l)
	if slices.Contains(c.removed, at) { // that finding explains the holes
		return l, nil
	}
	c.checkIggyGaps(l, fd)
	for _, start := range backing.Holes(c.Rules, at, backing.FileNames(entries)) {
		if backing.ReadDamage(fd, backing.SegmentName(start)).IsRemoval() { // see checkMissing
			continue
		}
		l.found(Hole, path.Join(at, segment.FormatBaseOffset(start)+bucket.IndexSuffix), "is an index file whose segment is missing",
			"restore the .log or .remote file from a backup, or see docs/repair.md#removed-files; until then, or until the "+
				"index is deleted too, no object of the partition is deleted from the store")
	}
	return l, nil
}

// entries lists a directory. A concurrent eviction cannot make a segment appear twice or not at
// all.
func (c *checker) entries(fd int) (entries []os.DirEntry, err error) {
	list := func() (err error) {
		entries, err = linux.Entries(fd)
		return err
	}
	if c.ListStable == nil {
		err = list()
	} else {
		err = c.ListStable(fd, list)
	}
	return entries, err
}

// checkMarker checks one marker, and adds it to the scan's records if its object keys are known.
func (c *checker) checkMarker(l *dirScan, fd int, name string) {
	l.markersRead++
	at := path.Join(l.path, name)
	base, remote := strings.CutSuffix(name, backing.RemoteSuffix)
	if !remote {
		base = strings.TrimSuffix(name, backing.UploadedSuffix)
	}
	rec, err := marker.Read(fd, name)
	if err != nil {
		l.unreadable(at, err, remote, l.files[base+backing.UploadedSuffix])
		return
	}
	if start, suffix, ok := segment.ParseBaseOffset(base); ok && suffix == "" && start != rec.Start {
		l.foundf(WrongMarker, at, "restore the marker from a backup", "is the marker of segment %d", rec.Start)
		return
	}
	partition, err := c.registration(rec.Incarnation)
	if err != nil || lacksShared(partition, rec) {
		l.foundf(UnknownPartition, at, unknownPartitionRemedy, "refers to incarnation %s, whose entry in .tierfs/partitions is missing or incomplete", rec.Incarnation)
		return
	}
	if !remote && l.files[base+bucket.LogSuffix] {
		l.checkUploaded(fd, base+bucket.LogSuffix, at, rec)
	}
	if !remote && !l.files[base+bucket.LogSuffix] && !l.files[base+backing.RemoteSuffix] {
		l.checkMissing(fd, base+bucket.LogSuffix)
	}
	if remote {
		c.checkIndex(l, fd, base, at, rec)
	}
	l.markerFiles = append(l.markerFiles, markerFile{rec, name, partition})
}

// checkIndex reports a remote segment that was uploaded with an index but has no local index. A
// segment that the broker is deleting needs no index.
func (c *checker) checkIndex(l *dirScan, fd int, stem, at string, rec marker.Marker) {
	if _, rest, ok := segment.ParseBaseOffset(stem); !ok || rest != "" {
		return
	}
	if c.Rules == nil || c.Rules.IndexSuffix() == "" || rec.IndexSize == 0 || l.files[stem+c.Rules.IndexSuffix()] {
		return
	}
	var st unix.Stat_t
	if _, why := c.Rules.Classify(l.path); why != "" || linux.Stat(fd, stem+c.Rules.IndexSuffix(), &st) == nil {
		return
	}
	l.found(MissingIndex, at, "has no index file, which the broker has to rebuild from the whole segment", "unmount, and run `tierfs check --repair --from STORE DIR` to download the index from the store")
}

// unreadable reports a marker that cannot be read. remote is set for an N.remote file, and uploaded
// is set if the segment has an N.uploaded marker.
func (l *dirScan) unreadable(at string, err error, remote, uploaded bool) {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.found(Changing, at, "disappeared during the check", "run the check again")
	case remote && uploaded: // an eviction that is in flight, or that the next mount finishes
	case errors.Is(err, marker.ErrEncoding), errors.Is(err, marker.ErrVersion):
		l.foundf(NewerMarker, at, "use that version of tierfs", "is a marker from a newer version of tierfs: %v", err)
	case remote:
		l.foundf(BadMarker, at, "reads of the segment fail; restore the marker from a backup", "is not a valid marker: %v", err)
	default:
		l.foundf(BadUploaded, at, "delete the marker, and tierfs uploads the segment again", "is not a valid marker: %v", err)
	}
}

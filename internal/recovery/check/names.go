package check

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// checkNames checks the names and file types of a directory's entries. It does not read markers.
func (l *dirScan) checkNames(fd int, at string, entries []os.DirEntry) {
	for _, e := range entries {
		name := e.Name()
		where := path.Join(at, name)
		switch {
		case !e.Type().IsRegular():
			if isRegularFileName(name) && (at != "" || !backing.IsGuard(name)) {
				l.found(ForeignFile, where, "is "+kindOf(e.Type())+" where a regular file is expected", foreignFileFix(e.Type()))
			}
		case strings.HasPrefix(name, backing.TwinPrefix):
			l.found(SetAside, where, "was set aside at a mount, because the segment has two copies: a local file and this marker",
				"check which copy is correct; then, while the directory is unmounted, "+
					"move this marker elsewhere or put it in the place of the local file")
		case name == backing.PartitionFile:
			_, err := backing.ReadPartition(fd)
			l.checkReadable(BadPartition, err, where, "restore the file from a backup; without it, the partition is uploaded under a new name")
		}
		stem, ok := strings.CutSuffix(name, backing.RemoteSuffix)
		if ok && l.files[name] && l.files[stem+bucket.LogSuffix] {
			l.found(DuplicateSegment, where, "marks the segment as evicted, but "+stem+bucket.LogSuffix+" also exists, so the segment has two copies", "check which copy is correct, and move the other one elsewhere")
		}
	}
}

// isRegularFileName reports whether tierfs and the broker use name only for regular files.
func isRegularFileName(name string) bool {
	_, suffix, ok := segment.ParseBaseOffset(name)
	files := []string{bucket.LogSuffix, bucket.IndexSuffix, backing.RemoteSuffix, backing.UploadedSuffix}
	isSegmentFile := ok && slices.Contains(files, suffix)
	return isSegmentFile || name == backing.PartitionFile
}

// kindOf describes the type of a file that is not a regular file.
func kindOf(mode fs.FileMode) string {
	switch {
	case mode.IsDir():
		return "a directory"
	case mode&fs.ModeSymlink != 0:
		return "a symbolic link"
	case mode&fs.ModeNamedPipe != 0:
		return "a pipe"
	case mode&fs.ModeSocket != 0:
		return "a socket"
	}
	return "a device"
}

// checkReadable reports err, the result of reading one of tierfs's own files. A missing file is not
// a finding.
func (d *directory) checkReadable(kind Kind, err error, at, remedy string) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.foundf(kind, at, remedy, "cannot be read: %v", err)
	}
}

// foreignFileFix returns the fix for an entry that should be a regular file. A broker follows a symbolic link, so
// its target can have records that exist nowhere else.
func foreignFileFix(mode os.FileMode) string {
	if mode&os.ModeSymlink != 0 {
		return "if it points to the original file, move that file into its place; otherwise move it elsewhere"
	}
	return "move it elsewhere"
}

package volume

import (
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics"
)

// A Namespace is the tree of names that the broker sees. It translates the broker's operations into
// those on the backing files, and keeps the segment table in step. No method waits for the store,
// and all may be called in parallel.
type Namespace struct {
	table         *Table
	transfers     *Transfers
	damage        *Damage
	stamps        *Stamps
	manifests     *manifest.Builder
	scanner       *Scanner
	markers       *markerSteps
	compaction    *compactionTracker
	deletedTopics *deletedTopics
	removals      *Removals
	disk          *disk.Disk
	startFiles    *reader.StartFiles
	tracker       *seed.Tracker
	deletions     *deletion.Queue
	unlinked      *unlinkedFiles
	metrics       *metrics.Tier
	log           *slog.Logger
}

// Dir is an open backing directory.
type Dir = disk.Dir

// nameIn is a name in an open directory.
type nameIn struct {
	dir  Dir
	name string
}

func (n nameIn) link() link { return newLink(n.dir.Handle, n.name) }

// Entry is the result of resolving a name.
type Entry struct {
	Stat   unix.Stat_t // as the broker sees it
	Handle linux.Handle
	// File is set for regular files. It carries a reference, which the caller must release.
	File *File
}

func join(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}

package source

import (
	"errors"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
)

const (
	// journalFile has a [Journal], in the .tierfs that a restore prepares. It goes when the restore ends.
	journalFile = "journal"
	maxJournal  = 256 << 20 // bytes
)

// Journal is what a restore has found out, for the run that goes on after it: that one does not look at planted partitions again.
type Journal struct {
	// Older: the restore brings an older state up to date. A run that goes on does so, too, whatever it is told.
	Older bool `json:"older,omitempty"`
	// Partial: something in the store is left out that the broker may have needed.
	Partial bool `json:"partial,omitempty"`
	// Broker is what the owner object said of the broker before the restore claimed the volume.
	Broker string `json:"broker,omitempty"`
	// Planned has the partitions that are planted, or about to be, by their paths.
	Planned map[string]Planned `json:"planned,omitempty"`
	// Found is what was said of the store's contents, for people.
	Found []string `json:"found,omitempty"`
	// Result is what the restore says at its end. It is there when all is prepared.
	Result Restored `json:"result,omitzero"`
}

// Planned is how much a partition has in the store.
type Planned struct {
	Segments int64 `json:"segments"`
	Bytes    int64 `json:"bytes"`
}

// Restored says what was restored.
type Restored struct {
	Volume     string `json:"volume"` // its name
	Partitions int    `json:"partitions"`
	Segments   int64  `json:"segments"`
	Bytes      int64  `json:"bytes"` // of the segments
	// Lost says, a line for each partition, which offsets were not in the store.
	Lost []string `json:"lost,omitempty"`
	// Notes are what an operator has to know or do before the broker starts.
	Notes []string `json:"notes,omitempty"`
}

// WriteJournal keeps the journal, durably. staging is what [BeginRestore] has returned, and has a .tierfs.
func WriteJournal(staging int, j Journal) error {
	state, err := openDir(staging, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	return WriteJSON(state, journalFile, j)
}

// ReadJournal returns the journal of the unfinished restore into root, or an empty one.
func ReadJournal(root int) (j Journal, err error) {
	_, complete, err := Restoring(root)
	if err != nil {
		return j, err
	}
	dir := restoreDir
	if complete {
		dir = restoredDir
	}
	state, err := openDir(root, path.Join(StateDir, dir, StateDir))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return j, nil
	}
	if err != nil {
		return j, err
	}
	defer unix.Close(state)
	b, err := durable.ReadFile(state, journalFile, maxJournal)
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if err == nil {
		err = parseJSON(journalFile, b, &j)
	}
	return j, err
}

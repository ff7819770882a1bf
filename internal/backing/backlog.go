package backing

import (
	"encoding/json"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// backlogName is the file in .tierfs that keeps the backup's age across a restart. It exists only
// while there is a backlog. Versions that do not know the file ignore it.
const backlogName = "backlog"

// Backlog describes the oldest committed record that is not known to be in the store. It is zero if
// there is none.
type Backlog struct {
	Since     time.Time `json:"since"` // when the backup first saw the record
	Partition string    `json:"partition"`
}

// BacklogFile keeps a [Backlog] on the disk. It changes in most rounds of the backup and affects only
// the status, so it is not synced. Its methods may be called in parallel.
type BacklogFile struct {
	State int // a descriptor of .tierfs

	mu    sync.Mutex // guards saved, and is held across a write
	saved *Backlog   // nil before the first write
}

// Read returns the saved backlog, or zero if the file is missing or damaged.
func (f *BacklogFile) Read() (b Backlog) {
	data, err := durable.ReadFile(f.State, backlogName, maxFile)
	if err != nil || json.Unmarshal(data, &b) != nil {
		return Backlog{}
	}
	return b
}

// Update saves the result of current if it has changed.
func (f *BacklogFile) Update(current func() Backlog) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	b := current()
	if f.saved != nil && *f.saved == b {
		return nil
	}
	if err := f.write(b); err != nil {
		return err
	}
	f.saved = &b
	return nil
}

func (f *BacklogFile) write(b Backlog) error {
	// A new file never follows a link, and cannot be a FIFO.
	if err := linux.Unlink(f.State, backlogName, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	if b.Partition == "" {
		return nil
	}

	data, err := json.Marshal(b)
	if err != nil {
		return err
	}
	fd, err := linux.Open(f.State, backlogName, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	_, err = linux.Writer(fd).WriteAt(data, 0)
	return errors.Join(err, unix.Close(fd))
}

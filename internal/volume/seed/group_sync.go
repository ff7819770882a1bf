package seed

import (
	"errors"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// groupSync lets partitions that are seeded in parallel share their calls of syncfs(2).
type groupSync struct {
	fd int // any descriptor on the file system, owned by the volume

	begun, failed atomic.Int64 // numbers of calls
	mu            sync.Mutex   // held during a call; guards finished
	finished      int64        // the number of the last successful call
}

// begin is called before files are written. It returns the function that makes them durable.
func (g *groupSync) begin() (sync func() error) {
	failed := g.failed.Load()
	return func() error {
		needed := g.begun.Load() + 1 // a call in flight may miss the last writes
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.finished < needed {
			call := g.begun.Add(1)
			if err := unix.Syncfs(g.fd); err != nil {
				g.failed.Add(1)
				return linux.PathError("syncfs", backing.StateDir, err)
			}
			g.finished = call
		}
		if g.failed.Load() != failed { // the kernel reports a failed write only once
			return errors.New("the disk has reported a write error")
		}
		return nil
	}
}

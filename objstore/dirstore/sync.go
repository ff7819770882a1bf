package dirstore

import (
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// syncGroup lets concurrent Puts share the fsync calls of their common directories. The zero value
// is ready to use.
type syncGroup struct {
	fsync func(fd int) error // replaces fsync(2) in tests

	mu sync.Mutex // guards dirs and their users
	// dirs has the directories that callers have open, so their inode numbers cannot be reused.
	dirs map[directory]*syncedDir
}

type syncedDir struct {
	users int

	begun    atomic.Int64 // the number of calls so far
	mu       sync.Mutex   // held during a call; guards the fields below
	finished int64        // the number of the last call
	err      error        // fails all users, because the kernel reports a failed write only once
}

// sync returns after a successful fsync of the directory that began after sync was called.
func (g *syncGroup) sync(fd int) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	id := directory{st.Dev, st.Ino}
	d, needed := g.enter(id)
	defer g.leave(id)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil && d.finished < needed {
		fsync := g.fsync
		if fsync == nil {
			fsync = unix.Fsync
		}
		d.finished = d.begun.Add(1)
		d.err = fsync(fd)
	}
	return d.err
}

// enter also returns the number of the next call, because one in flight may miss the caller's change.
func (g *syncGroup) enter(id directory) (d *syncedDir, next int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.dirs == nil {
		g.dirs = map[directory]*syncedDir{}
	}
	if d = g.dirs[id]; d == nil {
		d = &syncedDir{}
		g.dirs[id] = d
	}
	d.users++
	return d, d.begun.Load() + 1
}

func (g *syncGroup) leave(id directory) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.dirs[id].users--; g.dirs[id].users == 0 {
		delete(g.dirs, id)
	}
}

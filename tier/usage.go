package tier

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Usage is what a segment takes on the local disk.
type Usage struct {
	Size      int64 // bytes the broker sees
	Allocated int64 // bytes on the local disk
	Modified  time.Time
	// Created is when the segment was begun, as far as the file system tells; never after Modified.
	Created time.Time
}

// usageCache keeps the attributes of a file that does not change, so that a pass
// over many sealed segments costs no system call for most.
type usageCache struct {
	mu      sync.Mutex
	changes int64
	state   State
	valid   bool
	usage   Usage
}

// Usage returns what the file takes. It asks the inode only when the file changed
// since the last call.
func (f *File) Usage() (Usage, error) {
	changes, idle := f.changesIfIdle()
	state := f.State()
	m := loadOrInit(&f.ensureUse().sizes, func() *usageCache { return &usageCache{} })
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.valid && m.changes == changes && m.state == state {
		return m.usage, nil
	}
	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return Usage{}, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := f.Stat(fd, &st); err != nil {
		return Usage{}, err
	}
	m.usage = Usage{Size: st.Size, Allocated: st.Blocks * 512, Modified: time.Unix(st.Mtim.Unix())}
	m.usage.Created = creationTime(fd, m.usage.Modified)
	m.changes, m.state, m.valid = changes, state, idle
	return m.usage, nil
}

// creationTime returns when an inode was made, or modified if that is earlier, as for a copy of an older file, or if nobody knows.
func creationTime(fd int, modified time.Time) time.Time {
	var st unix.Statx_t
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st); err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return modified
	}
	if made := time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)); made.Before(modified) {
		return made
	}
	return modified
}

// invalidate has the next Usage ask the inode. m may be nil.
func (m *usageCache) invalidate() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.valid = false
}

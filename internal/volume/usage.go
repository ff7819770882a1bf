package volume

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Usage describes a segment's size and age on the local disk.
type Usage struct {
	Size      int64 // size in bytes as the broker sees it
	Allocated int64 // bytes on the local disk
	Modified  time.Time
	// Created is the file's creation time, if the file system reports one. It is never after
	// Modified.
	Created time.Time
}

// usageCache caches the Usage of an unchanged file, so that a pass over many sealed segments needs
// few system calls.
type usageCache struct {
	mu      sync.Mutex
	changes int64
	state   State
	valid   bool
	usage   Usage
	// firstRecord caches [File.FirstRecordTime] in microseconds, or is 0. No lock is held during the read.
	firstRecord atomic.Int64
}

// Usage returns the file's size and age. It calls stat only if the file has changed since the last
// call.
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
	if st.Size < m.usage.Size {
		m.firstRecord.Store(0)
	}
	m.usage = Usage{Size: st.Size, Allocated: st.Blocks * 512, Modified: time.Unix(st.Mtim.Unix())}
	m.usage.Created = creationTime(fd, m.usage.Modified)
	m.changes = changes
	m.state = state
	m.valid = idle
	return m.usage, nil
}

// FirstRecordTime returns the timestamp of a local segment's first record, or the zero time if that is unknown. It
// reads the file again only after [File.Usage] has seen it shrink.
func (f *File) FirstRecordTime(use Usage) time.Time {
	m := loadOrInit(&f.ensureUse().sizes, func() *usageCache { return &usageCache{} })
	if m.firstRecord.Load() == 0 {
		m.firstRecord.Store(max(0, f.firstRecordTime(use.Size).UnixMicro()))
	}
	return recordTime(m.firstRecord.Load())
}

// creationTime returns the birth time of an inode. It returns modified instead if the birth time is
// unknown or later, as for a copy of an older file.
func creationTime(fd int, modified time.Time) time.Time {
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st)
	if err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return modified
	}
	if made := time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)); made.Before(modified) {
		return made
	}
	return modified
}

// invalidateUsage makes the next call of Usage stat the inode.
func (f *File) invalidateUsage() {
	use := f.use.Load()
	if use == nil {
		return
	}
	m := use.sizes.Load()
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.valid = false
}

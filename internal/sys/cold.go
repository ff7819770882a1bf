package sys

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Reading a backlog of segments for their uploads, or all of them for a check, would
// push out of the page cache what consumers read. So what such a reading brings in
// goes again when it is over, and only that: a stretch of which anything was in memory
// before stays as it is.

// ColdStretch is the length of one, in bytes.
const ColdStretch = 1 << 20

// ColdPages are the stretches of an open file that were not in the page cache.
type ColdPages struct {
	fd   int
	cold []bool
}

// FindCold looks at a file of size bytes before it is read. After an error nothing counts as cold.
func FindCold(fd int, size int64) ColdPages {
	c, cached := ColdPages{fd: fd}, cachedByStat
	for off := int64(0); off < size; off += ColdStretch {
		some, err := cached(fd, off)
		if errors.Is(err, unix.ENOSYS) {
			cached = cachedByMap
			some, err = cached(fd, off)
		}
		if err != nil {
			return ColdPages{fd: fd}
		}
		c.cold = append(c.cold, !some)
	}
	return c
}

// cachedByStat reports whether any page of a stretch is in the page cache. Linux before 6.5 returns ENOSYS.
func cachedByStat(fd int, off int64) (bool, error) {
	var st unix.Cachestat_t
	stretch := unix.CachestatRange{Off: uint64(off), Len: ColdStretch}
	err := Retry(func() error { return unix.Cachestat(uint(fd), &stretch, &st, 0) })
	return st.Cache > 0, err
}

// cachedByMap is cachedByStat for older kernels. It maps the stretch and touches none of it.
func cachedByMap(fd int, off int64) (bool, error) {
	pages, err := mappedPages(fd, off, ColdStretch)
	return pages > 0, err
}

// Drop lets the cold stretches go from memory. The file has been read; it is open
// still. What somebody else read there meanwhile goes too: it costs them a read.
func (c ColdPages) Drop() {
	for i, cold := range c.cold {
		if cold {
			_ = unix.Fadvise(c.fd, int64(i)*ColdStretch, ColdStretch, unix.FADV_DONTNEED) // advice
		}
	}
}

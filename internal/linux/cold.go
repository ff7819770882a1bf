package linux

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Reading a backlog of segments for upload, or all segments for a check, would push the data that
// consumers read out of the page cache. The pages that such a read loads are therefore dropped
// afterwards. A range that was already partly cached is left alone.

// ColdStretch is the granularity, in bytes, at which cached ranges are tracked.
const ColdStretch = 1 << 20

// ColdPages records the ranges of an open file that were not in the page cache.
type ColdPages struct {
	fd   int
	cold []bool
}

// FindCold inspects a file of size bytes before it is read. After an error no range counts as cold.
func FindCold(fd int, size int64) ColdPages {
	c := ColdPages{fd: fd}
	cached := cachedByStat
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

// cachedByStat reports whether any page of a range is in the page cache. Linux before 6.5 returns
// ENOSYS.
func cachedByStat(fd int, off int64) (bool, error) {
	var st unix.Cachestat_t
	stretch := unix.CachestatRange{Off: uint64(off), Len: ColdStretch}
	err := Retry(func() error { return unix.Cachestat(uint(fd), &stretch, &st, 0) })
	return st.Cache > 0, err
}

// cachedByMap is cachedByStat for older kernels. It maps the range without accessing it.
func cachedByMap(fd int, off int64) (bool, error) {
	pages, err := mappedPages(fd, off, ColdStretch)
	return pages > 0, err
}

// Drop removes the cold ranges from the page cache. The file must still be open. Pages that another
// reader has loaded there in the meantime are dropped too, which costs that reader a disk read.
func (c ColdPages) Drop() {
	for i, cold := range c.cold {
		if cold {
			_ = unix.Fadvise(c.fd, int64(i)*ColdStretch, ColdStretch, unix.FADV_DONTNEED) // only a hint
		}
	}
}

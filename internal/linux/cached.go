package linux

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// CachedBytes returns how much of an open file is in the page cache, in whole pages.
func CachedBytes(fd int) (int64, error) {
	var stat unix.Cachestat_t
	if Retry(func() error { return unix.Cachestat(uint(fd), &unix.CachestatRange{}, &stat, 0) }) == nil {
		return int64(stat.Cache) * int64(os.Getpagesize()), nil
	}
	var st unix.Stat_t // Linux before 6.5, or a seccomp filter
	if err := unix.Fstat(fd, &st); err != nil || st.Size == 0 {
		return 0, os.NewSyscallError("fstat", err)
	}
	pages, err := mappedPages(fd, 0, int(st.Size))
	return pages * int64(os.Getpagesize()), err
}

// AnyCached reports whether a page of a range of an open file is in the page cache. off must be
// page-aligned. The result is false after an error.
func AnyCached(fd int, off, length int64) bool { return cachedPages(fd, off, length) > 0 }

// UncachedBytes returns how much a read of a range would load from the disk, in whole pages.
func UncachedBytes(fd int, off, length int64) int64 {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || off >= st.Size {
		return 0
	}

	page := int64(os.Getpagesize())
	first := off / page
	pages := (min(off+length, st.Size)+page-1)/page - first
	return max(pages-cachedPages(fd, first*page, pages*page), 0) * page
}

// cachedPages counts the cached pages of a page-aligned range. The result is 0 after an error.
func cachedPages(fd int, off, length int64) int64 {
	var stat unix.Cachestat_t
	within := unix.CachestatRange{Off: uint64(off), Len: uint64(length)}
	if Retry(func() error { return unix.Cachestat(uint(fd), &within, &stat, 0) }) == nil {
		return int64(stat.Cache)
	}
	pages, _ := mappedPages(fd, off, int(length)) // Linux before 6.5, or a seccomp filter
	return pages
}

// mappedPages counts the pages of a range that are in the page cache. It maps the range without
// accessing it.
func mappedPages(fd int, off int64, length int) (n int64, err error) {
	mapped, err := unix.Mmap(fd, off, length, unix.PROT_NONE, unix.MAP_SHARED)
	if err != nil {
		return 0, os.NewSyscallError("mmap", err)
	}
	pages := make([]byte, (length-1)/os.Getpagesize()+1) // bit 0 is set if the page is resident
	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&mapped[0])), uintptr(length), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		err = os.NewSyscallError("mincore", errno)
	}
	for _, p := range pages {
		n += int64(p & 1)
	}
	return n, errors.Join(err, unix.Munmap(mapped))
}

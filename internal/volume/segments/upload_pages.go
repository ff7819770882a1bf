package segments

import "golang.org/x/sys/unix"

// An upload reads a segment two or three times. Only the first pass reads the disk, because the
// pages stay cached until the upload ends, unless the kernel needs the memory.

// keepPages announces that the upload is about to read the segment from fd.
func (u *Upload) keepPages(fd int) { u.transfers.keepingPages.Store(u, fd) }

// dropPages drops the backing file from the page cache if the upload has read it. Consumers read the
// mount's pages, which stay cached.
func (u *Upload) dropPages() {
	if fd, kept := u.transfers.keepingPages.LoadAndDelete(u); kept {
		_ = unix.Fadvise(fd.(int), 0, 0, unix.FADV_DONTNEED) // only a hint
	}
}

// KeepsPages reports whether an upload needs the cached pages of a backing file. Another reader need
// not drop them then, because the upload drops all of them when it ends.
func (tr *Transfers) KeepsPages(f *File) bool {
	for u := range tr.keepingPages.Range {
		if u.(*Upload).file == f {
			return true
		}
	}
	return false
}

package volume

import "golang.org/x/sys/unix"

// An upload reads a segment up to three times. Only the first pass reads the disk, because the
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
//
// The caller is about to drop pages, so KeepsPages first brings the running digest up to date. If
// that has to wait for a late WRITE, the pages are needed too, and package pagedrop drops them later.
func (tr *Transfers) KeepsPages(f *File) bool {
	tr.hashWritten(f)
	if running := f.runningDigest(); running != nil && running.HasGap() {
		return true
	}

	for u := range tr.keepingPages.Range {
		if u.(*Upload).file == f {
			return true
		}
	}
	return false
}

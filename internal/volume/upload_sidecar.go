package volume

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// A sidecarStat has the attributes that show whether a sidecar file has changed since it was read.
type sidecarStat struct {
	suffix       string
	inode        uint64
	size         int64
	mtime, ctime unix.Timespec
}

// statSidecars returns the attributes of the segment's sidecar files. It fails with a [*Refused] if
// one of the files is being written.
func (u *Upload) statSidecars(dir int, start uint64) (found []sidecarStat, err error) {
	for _, suffix := range u.broker.SidecarSuffixes() {
		f, exists, err := u.transfers.statSidecar(dir, segment.FormatBaseOffset(start), suffix)
		if err != nil {
			return nil, err
		}
		if exists {
			found = append(found, f)
		}
	}
	return found, nil
}

func (tr *Transfers) statSidecar(dir int, stem, suffix string) (f sidecarStat, exists bool, err error) {
	var st unix.Stat_t
	err = linux.Stat(dir, stem+suffix, &st)
	if errors.Is(err, unix.ENOENT) {
		return f, false, nil
	}
	if err != nil {
		return f, false, err
	}
	dirty, err := tr.table.isDirty(dir, stem+suffix)
	if err != nil {
		return f, false, err
	}
	if dirty && !tr.table.isIdleIggyIndex(&st) {
		return f, false, refuse(status.ReasonSidecar)
	}
	return sidecarStat{suffix, st.Ino, st.Size, st.Mtim, st.Ctim}, true, nil
}

// openSidecars opens the segment's sidecar files, and checks whether the next segment has an anchor
// file.
func (u *Upload) openSidecars(dir int, s Segment) error {
	for _, suffix := range u.broker.SidecarSuffixes() {
		if err := u.openSidecar(dir, segment.FormatBaseOffset(s.Start), suffix); err != nil {
			return err
		}
	}
	if anchor := u.broker.AnchorSuffix(); anchor != "" {
		var st unix.Stat_t
		err := linux.Stat(dir, segment.FormatBaseOffset(s.Next)+anchor, &st)
		u.anchored = err == nil
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	return nil
}

// openSidecar opens one sidecar file and adds it to the upload. A file that is not regular cannot
// be the broker's and is skipped. Opening such a file never blocks.
func (u *Upload) openSidecar(dir int, stem, suffix string) error {
	name := stem + suffix
	fd, err := linux.Open(dir, name, unix.O_RDONLY, 0)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENXIO), errors.Is(err, linux.ErrNotRegular): // ENXIO is for a socket
		u.transfers.log.Warn("a segment's sidecar file is not a regular file and is not uploaded", "file", name)
		return nil
	case err != nil:
		return err
	}
	u.fds = append(u.fds, fd)
	if err := u.p.CheckReadable(fd, name); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.PathError("stat", name, err)
	}
	if st.Size <= maxSidecarSize {
		u.payload.AddSidecar(suffix, fd, st.Size)
		return nil
	}
	u.transfers.log.Warn("an index file or producer snapshot is larger than 64 MiB and is not uploaded; a restore will lack it",
		"partition", u.p.Path(), "file", name, "bytes", st.Size, alert.Event())
	return nil
}

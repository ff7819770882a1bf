package check

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/marker"
)

// damageRemedy is the advice for a local segment that differs from its object.
const damageRemedy = "the object in the store has the original content, and `tierfs evict` on the mount puts it back, " +
	"unless the broker has written a newer version; see docs/troubleshoot.md#damaged-segments"

// checkUploaded compares a local segment with its marker, without reading the segment.
func (l *dirScan) checkUploaded(fd int, name, at string, rec marker.Marker) {
	var st unix.Stat_t
	damage := backing.ReadDamage(fd, name)
	if sys.Stat(fd, name, &st) != nil || damage == backing.KeepLocal {
		return
	}

	switch {
	case st.Size != rec.Size:
		l.foundf(SizeMismatch, at, damageRemedy, "records that %s has %d bytes, but the file has %d", name, rec.Size, st.Size)
	case damage != backing.NoDamage:
		l.found(ChecksumMismatch, path.Join(l.path, name), "is damaged, or has changed since its upload", damageRemedy)
	}
}

// KeepLocal gives up the object of a damaged segment, so that the next mount deletes the object and
// uploads the local file. file is the segment's path below the backing directory root, which must not
// be mounted.
func KeepLocal(root int, file string) error {
	name := path.Base(file)
	if _, isSegment := backing.SegmentBaseOffset(name); !isSegment || !filepath.IsLocal(file) {
		return fmt.Errorf("%s is not a segment in the directory; name one as in orders-0/%s", file, backing.SegmentName(0))
	}

	dir, err := sys.Open(root, path.Dir(path.Clean(file)), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	defer unix.Close(dir)

	changed, err := hasChanged(dir, name)
	if err == nil && !changed {
		return fmt.Errorf("%s has not changed since its upload; `tierfs check` lists the damaged segments", file)
	}
	if err == nil {
		err = backing.GiveUpObject(dir, name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is not a local segment that has an object; `tierfs check` lists the damaged segments", file)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// hasChanged reports whether an uploaded segment may differ from its object, without reading it.
func hasChanged(dir int, name string) (bool, error) {
	rec, err := marker.Read(dir, backing.UploadedName(name))
	if err != nil {
		return false, err
	}

	var now, uploaded unix.Stat_t
	if err := errors.Join(sys.Stat(dir, name, &now), sys.Stat(dir, backing.UploadedName(name), &uploaded)); err != nil {
		return false, err
	}
	modified := now.Mtim.Nano() > uploaded.Mtim.Nano()
	return now.Size != rec.Size || modified || backing.ReadDamage(dir, name) != backing.NoDamage, nil
}

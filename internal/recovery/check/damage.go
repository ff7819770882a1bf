package check

import (
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// damageRemedy is the advice for a local segment that differs from its object.
const damageRemedy = "the object in the store has the original content, and `tierfs check --repair` on the mount puts it back; " +
	"if that refuses, choose a side with `tierfs check --repair --keep-object FILE --from STORE DIR` or --keep-local; " +
	"see docs/repair.md#damaged-segments"

// checkUploaded compares a local segment with its marker, without reading the segment.
func (l *dirScan) checkUploaded(fd int, name, at string, rec marker.Marker) {
	var st unix.Stat_t
	damage := backing.ReadDamage(fd, name)
	if linux.Stat(fd, name, &st) != nil || damage == backing.KeepLocal || damage == backing.Reactivated {
		return
	}

	switch {
	case st.Size != rec.Size:
		l.foundf(SizeMismatch, at, damageRemedy, "records that %s has %d bytes, but the file has %d", name, rec.Size, st.Size)
	case damage != backing.NoDamage:
		l.found(ChecksumMismatch, path.Join(l.path, name), "is damaged, or has changed since its upload", damageRemedy)
	}
}

// checkMissing reports a segment that was removed without the broker's rename, and whose marker remains.
func (l *dirScan) checkMissing(fd int, name string) {
	if backing.ReadDamage(fd, name).IsRemoval() {
		l.found(Hole, path.Join(l.path, name), "was removed, and not by the broker",
			"the store has its object, and `tierfs check --repair --keep-object FILE --from STORE DIR` puts it back after an unmount; "+
				"see docs/repair.md#removed-segments")
	}
}

// tellMount calls [Options.Suspect] if a finding is about a local segment that differs from its marker.
func (c *checker) tellMount(f Finding) {
	if c.Suspect == nil || (f.Kind != SizeMismatch && f.Kind != ChecksumMismatch) {
		return
	}
	stem := strings.TrimSuffix(path.Base(f.Path), path.Ext(f.Path)) // the path is the marker's or the segment's
	c.Suspect(path.Dir(f.Path), stem+bucket.LogSuffix)
}

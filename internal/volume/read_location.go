package volume

import (
	"context"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
)

// A ReadLocation is the location of the data for one READ request. A local location holds the
// file's lock in shared mode until Release, so that an eviction waits for the read. A remote
// location holds no lock, because objects are immutable.
type ReadLocation struct {
	f     *File
	local bool
	rec   marker.Marker
	link  link // the name next to which the sidecar files are
	named bool // set if link is valid
	err   error
}

// ReadLocation returns the location of the data for one READ request. The caller must release it.
func (f *File) ReadLocation() ReadLocation {
	f.mu.RLock()
	if f.state == Local || f.state == Uploaded {
		return ReadLocation{f: f, local: true}
	}
	s := ReadLocation{f: f, rec: *f.rec}
	s.link, s.named = f.primaryLink()
	if f.state == Quarantined {
		s.err = quarantined(f.transferInfo().quarantineReason)
	}
	f.mu.RUnlock()
	return s
}

func quarantined(why string) error { return fmt.Errorf("%w: %s", backing.ErrQuarantined, why) }

// Local reports whether the data is in the backing file.
func (s ReadLocation) Local() bool { return s.local }

// Size returns the size of a remote segment in bytes.
func (s ReadLocation) Size() int64 { return s.rec.Size }

// Release ends the use of the location.
func (s ReadLocation) Release() {
	if s.local {
		s.f.mu.RUnlock()
	}
}

// ReadAt reads a remote segment, like io.ReaderAt. It fills all of p, or returns fewer bytes and
// io.EOF at the end of the segment. After any other error it returns no data. The error is
// [coldread.ErrUnavailable] if the store did not deliver the data in time.
func (s ReadLocation) ReadAt(ctx context.Context, p []byte, off int64) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	if s.f == nil {
		return 0, io.EOF
	}
	return s.f.table.reader.ReadAt(ctx, s.segment(), p, off)
}

func (s ReadLocation) segment() reader.Segment {
	return readerFile{s.f}.segment(s.rec, s.link, s.named)
}

// readerFile implements [reader.File], so that File need not export these methods.
type readerFile struct{ f *File }

// segment describes the file for one read. named is set if the file has the name at.
func (r readerFile) segment(rec marker.Marker, at link, named bool) reader.Segment {
	return reader.Segment{File: r, Marker: rec, Sidecars: reader.Sidecars{Dir: at.dir(), Name: at.name, OK: named}}
}

func (r readerFile) State() *reader.State { return &r.f.ensureUse().read }

func (r readerFile) Suspect(rec, from marker.Marker, badBytes bool) {
	r.f.table.suspectUpload(r.f, rec, from, badBytes)
}

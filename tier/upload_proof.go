package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// Proof is a sealed segment that is durable and was proved whole, with all that an
// upload needs to know of its bytes. It holds descriptors and has left nothing on
// the disk. End it with Begin or Close.
type Proof struct {
	u      *Upload
	beside []besideFile
}

// Prove makes sure that the kernel holds nothing of a sealed segment, makes it durable
// and proves it whole in one pass over its bytes, if the disk has room for an intent:
// with ENOSPC it fails before it reads anything. It fails with a [*Refused] when the segment is not to be uploaded now.
// What cannot be proved is taken as it is ([Upload.Odd]), as soon as its broker will not cut it any more.
func (v *Volume) Prove(ctx context.Context, p *Partition, s Segment) (_ *Proof, err error) {
	u := &Upload{v: v, p: p, file: s.File, home: link{p.dir, s.Name()}}
	defer func() {
		if err != nil {
			u.Close()
		}
	}()
	if s.Active {
		return nil, refuse(ReasonActive)
	}
	if reason := u.barred(); reason != "" {
		return nil, refuse(reason)
	}
	if err := v.roomForIntent(); err != nil {
		return nil, err
	}
	if err := u.flushed(ctx, s); err != nil {
		return nil, err
	}
	var idle bool
	if u.changes, idle = s.File.changesIfIdle(); !idle {
		return nil, refuse(ReasonWriting)
	}
	if u.doubtful() {
		if err := u.undecided(s); err != nil { // before it is read again for nothing
			return nil, err
		}
	}
	if err := u.placeForRecord(); err != nil {
		return nil, err
	}
	log, err := u.openLog()
	if err != nil {
		return nil, err
	}
	beside, err := u.lookBeside(s.Start)
	if err != nil {
		return nil, err
	}
	if err := u.openBeside(s); err != nil {
		return nil, err
	}
	if err := u.prove(ctx, log, s); err != nil {
		return nil, err
	}
	return &Proof{u, beside}, nil
}

// Close gives the descriptors of a proof back that Begin was not called for.
func (p *Proof) Close() { p.u.Close() }

// barred says why the partition or the segment's state rules an upload out.
func (u *Upload) barred() layout.Reason {
	if reason := u.p.Reason(); reason != "" {
		return reason
	}
	if u.file.State() != Local {
		return ReasonUploaded
	}
	return ""
}

// roomForIntent fails with ENOSPC where the intent would, before the segment is
// read for nothing: there is neither room on the disk nor in the reserve.
func (v *Volume) roomForIntent() error {
	return sys.PathError("write", source.StateDir+"/intents", v.reserve.RoomForStep())
}

// placeForRecord fails with a [*Refused] if the record could not be written where it
// belongs: then the segment would be put again and again.
func (u *Upload) placeForRecord() error {
	dir, err := u.v.openDir(u.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	var st unix.Stat_t
	err = sys.Stat(dir, source.UploadedName(u.home.name), &st)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR:
		return refuse(ReasonNoPlace)
	}
	return err
}

// openLog opens the segment and makes it durable: not every broker does.
func (u *Upload) openLog() (int, error) {
	fd, err := u.file.open(unix.O_RDONLY)
	if err != nil {
		return -1, err
	}
	u.fds = append(u.fds, fd)
	return fd, u.v.point("upload:fsync", func() error { return sys.PathError("fsync", u.home.name, unix.Fsync(fd)) })
}

// prove walks the segment once and computes all that is known of its bytes.
func (u *Upload) prove(ctx context.Context, fd int, s Segment) error {
	rules := u.v.Broker()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", u.home.name, err)
	}
	if st.Size > maxObject {
		return refuse(ReasonTooLarge)
	}
	// A time ahead of the clock is no sign of a write just now.
	if age := time.Since(time.Unix(st.Mtim.Unix())); age >= 0 && age < rules.QuietTime() {
		return refuse(ReasonWriting)
	}
	if st.Size == 0 {
		return u.noteEmpty()
	}
	u.cold = sys.FindCold(fd, st.Size)
	sums := newSums()
	index := u.proveIndex(st.Size)
	r := io.TeeReader(sys.WithContext(ctx, io.NewSectionReader(sys.Reader(fd), 0, st.Size)), sums)
	sum, err := segment.Walk(r, st.Size, s.Start, rules.Format(), index.See)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, unix.EIO):
		return err
	case u.file.changes.Load() != u.changes:
		return refuse(ReasonWriting)
	case err != nil:
		return u.takeAsItIs(ctx, fd, st.Size, s, err)
	}
	if why := rules.Follows(sum.End, s.Next, u.anchored); why != "" {
		if err := u.doubt(s); err != nil {
			return err
		}
		u.Odd = &NotWhole{fmt.Errorf("%s: it ends at offset %d, the next segment starts at %d", why, sum.End, s.Next)}
	}
	u.old = sum.Old
	u.Record = marker.Record{
		Start: s.Start, End: sum.End, Size: st.Size,
		FirstTimestamp: sum.FirstTimestamp, MaxTimestamp: sum.MaxTimestamp,
		LogHash: sums.xx.Sum128().Bytes(),
	}
	u.useIndex(index)
	return u.addObjects(fd, sums)
}

// addObjects adds the object of the files beside the segment, if there are any, and then the segment itself.
func (u *Upload) addObjects(fd int, sums *sums) error {
	if len(u.beside) > 0 {
		content, size, err := source.NewSide(u.beside)
		if err != nil {
			return err
		}
		body, err := objstore.NewBody(content, size)
		if err != nil {
			return err
		}
		u.Record.Flags |= marker.FlagSide
		u.Objects = append(u.Objects, UploadObject{Body: body, suffix: source.SideSuffix})
	}
	crc32c := sums.crc32c.Sum32()
	u.Objects = append(u.Objects, UploadObject{
		Log: true, suffix: source.LogSuffix,
		Body: objstore.Body{R: sys.Reader(fd), Size: u.Record.Size, CRC64NVME: sums.crc.Sum64(), CRC32C: &crc32c},
	})
	return nil
}

type sums struct {
	xx     *xxh3.Hasher
	crc    hash.Hash64
	crc32c hash.Hash32
}

func newSums() *sums {
	return &sums{xx: xxh3.New(), crc: crc64nvme.New(), crc32c: crc32.New(crc32.MakeTable(crc32.Castagnoli))}
}

func (s *sums) Write(p []byte) (int, error) {
	_, _ = s.xx.Write(p) // hashes do not fail
	_, _ = s.crc32c.Write(p)
	return s.crc.Write(p)
}

// A segment that is not what its broker writes must not keep all behind it local. One without a byte needs no object. One whose
// bytes do not prove themselves gets sums of its own, among the files beside it, and is uploaded as it is.

// takeAsItIs prepares the upload of a segment whose bytes do not prove themselves.
func (u *Upload) takeAsItIs(ctx context.Context, fd int, size int64, s Segment, why error) error {
	if err := u.doubt(s); err != nil {
		return err
	}
	sums, blocks := newSums(), new(segment.SumsWriter)
	r := sys.WithContext(ctx, io.NewSectionReader(sys.Reader(fd), 0, size))
	n, err := io.CopyBuffer(io.MultiWriter(sums, blocks), r, make([]byte, 1<<20))
	switch {
	case err != nil:
		return err
	case n != size || u.file.changes.Load() != u.changes:
		return refuse(ReasonWriting)
	}
	u.Odd = &NotWhole{why}
	u.Record = marker.Record{
		Flags: marker.FlagSums, Start: s.Start, End: s.Next - 1, Size: size, LogHash: sums.xx.Sum128().Bytes(),
	}
	raw := blocks.Marshal(u.Record.LogHash)
	// The record counts no index, so the sums are in front.
	u.beside = slices.Insert(u.beside, 0, source.SideFile{Suffix: source.SumsSuffix, Size: int64(len(raw)), R: bytes.NewReader(raw)})
	return u.addObjects(fd, sums)
}

// Odd says in what way a segment is not what its broker writes, though an object has it as it is; empty: in none.
func (s Segment) Odd() layout.Reason {
	switch {
	case !held(s.State):
	case s.Record.Flags&marker.FlagSums != 0:
		return ReasonNotWhole
	case !s.Active && s.Record.End >= s.Next:
		return layout.Overlap
	}
	return ""
}

// entry changes what the catalog knows of the segment, if it is still there.
func (u *Upload) entry(change func(e *segmentEntry)) {
	start, _ := source.SegmentStart(u.home.name)
	u.v.mu.Lock()
	defer u.v.mu.Unlock()
	if i, ok := u.p.find(start); ok && u.p.segments[i].file == u.file {
		change(&u.p.segments[i])
	}
}

// noteEmpty notes that the segment has no bytes, and refuses it: there is nothing to upload.
func (u *Upload) noteEmpty() error {
	u.entry(func(e *segmentEntry) {
		e.empty = u.changes + 1
		u.p.empties = true
		u.v.markDirty(u.p)
	})
	return refuse(ReasonEmpty)
}

// doubt notes that the segment is not what its broker writes, and refuses it while the broker may yet repair it.
func (u *Upload) doubt(s Segment) error {
	u.entry(func(e *segmentEntry) { e.doubted = u.changes + 1 })
	return u.undecided(s)
}

// doubtful reports whether doubt has noted it of the segment's present bytes.
func (u *Upload) doubtful() (yes bool) {
	u.entry(func(e *segmentEntry) { yes = e.doubted == u.changes+1 })
	return yes
}

// undecided refuses a segment for as long as the broker's checkpoints keep it local: until then a start may cut or repair it, and
// nothing would be won by an upload.
func (u *Upload) undecided(s Segment) error {
	bounds, err := u.v.Bounds()
	if err != nil {
		return refuse(ReasonBounds)
	}
	if reason := bounds.Evictable(u.p.Name(), s.Next); reason != "" {
		return refuse(reason)
	}
	return nil
}

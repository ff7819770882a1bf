package tier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Proof is a sealed segment that is durable and was proved whole, with all that an
// upload needs to know of its bytes. It holds descriptors and has left nothing on
// the disk. End it with Begin or Close.
type Proof struct {
	u        *Upload
	sidecars []sidecarStat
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
	if reason := u.refusalReason(); reason != "" {
		return nil, refuse(reason)
	}
	u.broker = v.Broker()
	if err := v.reserve.RoomForStep(); err != nil {
		return nil, sys.PathError("write", source.StateDir+"/intents", err)
	}
	if err := u.flushDirtyPages(ctx, s); err != nil {
		return nil, err
	}
	var idle bool
	if u.changes, idle = s.File.changesIfIdle(); !idle {
		return nil, refuse(ReasonWriting)
	}
	if p.failedVerification(s, u.changes) {
		if err := u.refuseIfRepairable(s); err != nil { // before it is read again for nothing
			return nil, err
		}
	}
	dir, err := v.openDir(p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	if err := u.checkMarkerPath(dir); err != nil {
		return nil, err
	}
	log, err := u.openLog()
	if err != nil {
		return nil, err
	}
	sidecars, err := u.statSidecars(dir, s.Start)
	if err != nil {
		return nil, err
	}
	if err := u.openSidecars(dir, s); err != nil {
		return nil, err
	}
	if err := u.verify(ctx, log, s); err != nil {
		return nil, err
	}
	return &Proof{u, sidecars}, nil
}

// Close gives the descriptors of a proof back that Begin was not called for.
func (p *Proof) Close() { p.u.Close() }

// refusalReason says why the partition or the segment's state rules an upload out.
func (u *Upload) refusalReason() layout.Reason {
	if reason := u.p.Reason(); reason != "" {
		return reason
	}
	if u.file.State() != Local {
		return ReasonUploaded
	}
	return ""
}

// flushDirtyPages makes sure that the kernel holds nothing of the segment and of the files
// beside it, or fails with a [*Refused].
func (u *Upload) flushDirtyPages(ctx context.Context, s Segment) error {
	v := u.v
	if !v.opt.Writeback && v.opt.Flush == nil {
		return nil
	}
	fd, err := u.file.open(unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := v.writeback.flushSegment(ctx, u.p, s, fd); err != nil {
		return err
	}
	dir, err := v.openDir(u.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	for _, suffix := range u.broker.SideSuffixes() {
		if err := v.writeback.flushSidecar(ctx, u.p, s, dir, segment.Stem(s.Start)+suffix); err != nil {
			return err
		}
	}
	return nil
}

// checkMarkerPath fails with a [*Refused] if the record could not be written where it
// belongs: then the segment would be put again and again.
func (u *Upload) checkMarkerPath(dir int) error {
	var st unix.Stat_t
	err := sys.Stat(dir, source.UploadedName(u.home.name), &st)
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

// verify walks the segment once and computes all that is known of its bytes.
func (u *Upload) verify(ctx context.Context, fd int, s Segment) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", u.home.name, err)
	}
	if st.Size > maxObject {
		return refuse(ReasonTooLarge)
	}
	// A time ahead of the clock is no sign of a write just now.
	if age := time.Since(time.Unix(st.Mtim.Unix())); age >= 0 && age < u.broker.QuietTime() {
		return refuse(ReasonWriting)
	}
	if st.Size == 0 {
		return u.noteEmpty(s)
	}
	u.cold = sys.FindCold(fd, st.Size)
	hasher := remote.NewHasher()
	index := u.newIndexVerifier(st.Size)
	r := io.TeeReader(sys.WithContext(ctx, io.NewSectionReader(sys.Reader(fd), 0, st.Size)), hasher)
	sum, err := segment.Walk(r, st.Size, s.Start, u.broker.Format(), index.Visit)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, unix.EIO):
		return err
	case u.file.changes.Load() != u.changes:
		return refuse(ReasonWriting)
	case err != nil:
		return u.prepareUnverified(ctx, fd, st.Size, s, err)
	}
	if why := u.broker.Follows(sum.End, s.Next, u.anchored); why != "" {
		if err := u.markSuspect(s); err != nil {
			return err
		}
		u.Odd = &NotWhole{fmt.Errorf("%s: it ends at offset %d, the next segment starts at %d", why, sum.End, s.Next)}
	}
	u.oldMessageFormat = sum.Old
	u.Record = marker.Record{
		Start: s.Start, End: sum.End, Size: st.Size,
		FirstTimestamp: sum.FirstTimestamp, MaxTimestamp: sum.MaxTimestamp,
		LogHash: hasher.Digest(),
	}
	u.useIndex(index)
	return u.addObjects(ctx, fd, hasher)
}

// newIndexVerifier begins the proof of the index that stands beside the segment. One that cannot be read is left out.
func (u *Upload) newIndexVerifier(size int64) *source.IndexVerifier {
	var raw []byte
	if i := u.indexPosition(); i >= 0 {
		f := u.content.Others[i]
		raw = make([]byte, f.Size)
		if n, _ := f.R.ReadAt(raw, 0); n < len(raw) {
			raw, u.content.Others = nil, slices.Delete(u.content.Others, i, i+1)
		}
	}
	return source.NewIndexVerifier(raw, size, u.broker.Format())
}

// indexPosition is the place of the segment's index in u.content.Others, -1 if there is none.
func (u *Upload) indexPosition() int {
	suffix := u.broker.IndexSuffix()
	return slices.IndexFunc(u.content.Others, func(f remote.SidecarFile) bool { return f.Suffix == suffix })
}

// useIndex notes the index in the record if it fits. One that does not is left
// out: reads then go by plain offsets.
func (u *Upload) useIndex(p *source.IndexVerifier) {
	i := u.indexPosition()
	if i < 0 {
		return
	}
	index := u.content.Others[i]
	u.content.Others = slices.Delete(u.content.Others, i, i+1)
	if p.Err() != nil {
		u.v.log.Warn("an index does not match its segment and is not used", "segment", u.home.name)
		return
	}
	u.content.Index = &index
}

// addObjects adds the objects of the upload, and notes in the record how they are stored.
func (u *Upload) addObjects(ctx context.Context, fd int, hasher *remote.Hasher) error {
	u.content.Topic, u.content.Log = u.p.Name().Topic, hasher.Body(sys.Reader(fd), u.Record.Size)
	rec, bodies, err := remote.Encode(ctx, u.v.opt.Store, u.Record, u.content)
	if errors.Is(err, remote.ErrChanged) {
		return refuse(ReasonChanged)
	}
	if err != nil {
		return err
	}
	u.Record = rec
	for _, b := range bodies {
		u.Objects = append(u.Objects, UploadObject{Body: b.Body, Log: b.Suffix == source.LogSuffix, suffix: b.Suffix})
	}
	return nil
}

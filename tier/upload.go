package tier

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Why a segment is not uploaded.
const (
	ReasonNotWhole layout.Reason = "does not verify"
	ReasonSideFile layout.Reason = "a file beside it is being written"
	ReasonUploaded layout.Reason = "uploaded already"
	ReasonWriting  layout.Reason = "being written"
	ReasonTooLarge layout.Reason = "larger than a single object may be"
	ReasonNoPlace  layout.Reason = "a directory stands where its record belongs"
	ReasonEmpty    layout.Reason = "has no bytes" // it counts as uploaded
)

const (
	maxObject      = 5 << 30 // bytes in one PUT, by S3's limit
	maxSidecarSize = 64 << 20
	maxSmallFile   = 4 << 20 // bytes of a broker's own files about a partition
)

// UploadObject is one object of an upload.
type UploadObject struct {
	Key      string
	Body     objstore.Body
	Metadata map[string]string
	Log      bool // the segment itself, not the files beside it

	suffix string
}

// Upload is a segment on its way to the store: its intent is durable, its objects
// are yet to be put. End it with Commit or Abort, then Close it.
type Upload struct {
	Record  marker.Record
	Objects []UploadObject // the segment itself last; none if another volume has put them
	// Odd says what is wrong with the segment, which is uploaded as it is; nil: it is what its broker writes.
	Odd *NotWhole

	v                *Volume
	p                *Partition
	broker           *layout.Broker
	file             *File
	home             link
	changes          int64
	anchored         bool // the next segment's start has an anchor beside it
	oldMessageFormat bool // the first released version cannot read the object
	content          remote.Content
	share            sharedUpload
	fds              []int
	cold             sys.ColdPages // of the segment, before anything read it for this upload
}

// Prepare is Prove and Begin: it proves a sealed segment whole and writes the
// intent of its upload.
func (v *Volume) Prepare(ctx context.Context, p *Partition, s Segment) (*Upload, error) {
	proof, err := v.Prove(ctx, p, s)
	if err != nil {
		return nil, err
	}
	return proof.Begin()
}

// Begin mints what names the segment's objects and writes the intent. However it
// ends, the proof is used up. It fails with a [*Refused] when the segment or a file
// beside it is not what was proved: it may be proved again.
func (p *Proof) Begin() (_ *Upload, err error) {
	u := p.u
	defer func() {
		if err != nil {
			u.Close()
		}
	}()
	if reason := u.refusalReason(); reason != "" {
		return nil, refuse(reason)
	}
	if changes, idle := u.file.changesIfIdle(); !idle || changes != u.changes {
		return nil, refuse(ReasonChanged)
	}
	dir, err := u.v.openDir(u.p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	switch sidecars, err := u.statSidecars(dir, u.Record.Start); {
	case err != nil:
		return nil, err
	case !slices.Equal(sidecars, p.sidecars):
		return nil, refuse(ReasonChanged)
	}
	if u.Record.Incarnation, err = u.p.ensureIncarnation(); err != nil {
		return nil, err
	}
	return u, u.writeIntent()
}

// ensureIncarnation mints the partition's incarnation: the registry's entry first,
// then the hidden file in the directory. A fork replaces the one that it inherited.
func (p *Partition) ensureIncarnation() (marker.Incarnation, error) {
	v := p.v
	v.mu.RLock()
	state, path, rules := p.state, p.path, v.broker
	v.mu.RUnlock()
	if state.Incarnation != "" {
		inc, err := marker.ParseIncarnation(state.Incarnation)
		if err != nil {
			return inc, err
		}
		reg, ok := v.registry.Get(inc)
		if ok && !v.owner.Inherited(reg) {
			return inc, nil
		}
	}
	inc := marker.NewIncarnation()
	reg := source.Registration{Prefix: source.PartitionKey(v.opt.Prefix, v.owner.Name(), path, inc), Path: path, Layout: rules.Kind()}
	if err := v.registry.Create("mint:registry", inc, reg); err != nil {
		return inc, err
	}
	return inc, p.saveState("mint:partition", func(s *source.PartitionState) { s.Incarnation = inc.String() })
}

// writeIntent names the upload and writes its intent.
func (u *Upload) writeIntent() error {
	if u.share.key == "" {
		u.Record.UploadID = marker.NewUploadID()
	} else if err := u.assignSharedIDs(); err != nil {
		return err
	}
	if err := u.v.format.require(formatForUpload(u.Record, u.oldMessageFormat)); err != nil {
		return err
	}
	if err := u.assignKeys(); err != nil {
		return err
	}
	return u.v.step("upload:intent", func() error {
		return marker.Write(u.v.dirs.intents, source.UploadFile(u.Record), u.Record)
	})
}

// assignKeys gives each object its key, and the segment's own its metadata.
func (u *Upload) assignKeys() (err error) {
	dir, err := u.v.openDir(u.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	read := func(name string) ([]byte, error) { return durable.ReadFile(dir, name, maxSmallFile) }
	for i := range u.Objects {
		o := &u.Objects[i]
		if o.Log {
			o.Metadata = remote.Metadata(u.Record)
			maps.Copy(o.Metadata, u.broker.AboutSegment(read, u.Record.Start, u.Record.End))
		}
		if o.Key, err = u.v.registry.Key(u.Record, o.suffix); err != nil {
			return err
		}
	}
	return nil
}

// Commit makes the record of the upload durable beside the segment, if the segment
// is still exactly what was put: otherwise it fails with a [*Refused]. Whenever it
// fails the objects have a tombstone. Call it when every object is verified.
func (u *Upload) Commit() error {
	if err := u.commit(); err != nil {
		return errors.Join(err, u.Abort())
	}
	return u.v.step("upload:intent-gone", func() error {
		return durable.Unlink(u.v.dirs.intents, source.UploadFile(u.Record))
	})
}

func (u *Upload) commit() error {
	f := u.file
	dir, err := u.v.openDir(u.home.dir)
	if errors.Is(err, unix.ESTALE) {
		return refuse(ReasonGone)
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Local || f.changes.Load() != u.changes {
		return refuse(ReasonChanged)
	}
	if u.p.isTieringOff() {
		return refuse(ReasonLeft)
	}
	if !slices.Contains(f.links, u.home) {
		return refuse(ReasonGone)
	}
	name := source.UploadedName(u.home.name)
	if old, err := marker.Read(dir, name); err == nil { // of a segment that was there before: see addHoles
		if err := u.v.deletions.MoveMarker("upload:tombstone", dir, name, old); err != nil {
			return err
		}
	}
	err = u.v.step("upload:record", func() error { return marker.Write(dir, name, u.Record) })
	if err != nil {
		// It may be there all the same; the tombstone that follows says that it does
		// not count.
		_ = durable.Unlink(dir, name)
		return err
	}
	f.setState(Uploaded, byOperation)
	f.rec = u.Record
	*f.ensureTransfer() = fileTransfer{markerLink: u.home}
	u.v.fileChangedLocked(f)
	return nil
}

// Abort turns the intent into a tombstone: whatever was put is deleted later.
func (u *Upload) Abort() error {
	if u.share.aborted {
		return nil
	}
	err := u.v.deletions.MoveMarker("upload:abort", u.v.dirs.intents, source.UploadFile(u.Record), u.Record)
	u.share.aborted = err == nil
	return err
}

// Close gives the upload's descriptors back, and the memory that its reading took.
func (u *Upload) Close() {
	u.cold.Drop()
	u.cold = sys.ColdPages{}
	for _, fd := range u.fds {
		_ = unix.Close(fd)
	}
	u.fds = nil
}

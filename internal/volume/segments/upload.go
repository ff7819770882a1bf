package segments

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// These are the reasons why a segment is not uploaded.
const (
	ReasonNotWhole layout.Reason = "does not verify"
	ReasonSideFile layout.Reason = "a file beside it is being written"
	ReasonUploaded layout.Reason = "uploaded already"
	ReasonWriting  layout.Reason = "being written"
	ReasonTooLarge layout.Reason = "larger than a single object may be"
	ReasonNoPlace  layout.Reason = "a directory stands where its record belongs"
	ReasonEmpty    layout.Reason = "has no bytes" // the segment counts as uploaded
)

const (
	maxObject      = 5 << 30 // S3's limit for one PUT, in bytes
	maxSidecarSize = 64 << 20
	maxSmallFile   = 4 << 20 // limit for a broker's metadata file, in bytes
)

// UploadObject is one object of an upload.
type UploadObject struct {
	Key      string
	Body     objstore.Body
	Metadata map[string]string
	Log      bool // set for the segment itself, as opposed to its sidecar files

	suffix string
}

// Upload is an upload in flight. Its intent is durable, and the caller has yet to PUT its objects.
// The caller must call Commit or Abort, and then Close.
type Upload struct {
	Record  marker.Record
	Objects []UploadObject // the segment is last; empty if an existing upload was adopted
	// Odd says why the segment failed verification, in which case it is uploaded unchanged. It is
	// nil for a valid segment.
	Odd *NotWhole

	v                *Volume
	p                *Partition
	broker           *layout.Broker
	file             *File
	home             link
	changes          int64
	anchored         bool // set if the next segment has an anchor file
	oldMessageFormat bool // set if tierfs 0.1.0 cannot read the segment's message format
	sparse           bool // set if the log cleaner has removed records, or may have
	content          remote.Content
	encoded          *remote.Encoded // nil until the objects are built
	share            sharedUpload
	fds              []int
	dropPages        func() // drops the segment from the page cache; nil until the upload has read it
}

// Prepare combines Prove, Encode and Begin. It verifies a sealed segment and writes the intent of
// its upload.
func (v *Volume) Prepare(ctx context.Context, p *Partition, s Segment) (*Upload, error) {
	proof, err := v.Prove(ctx, p, s)
	if err != nil {
		return nil, err
	}
	if err := proof.Encode(ctx); err != nil {
		proof.Close()
		return nil, err
	}
	return proof.Begin()
}

// Begin generates the ids and keys of the upload, and writes the intent. The Proof cannot be used
// again, even after an error. Begin fails with a [*Refused] if the segment or a sidecar file has
// changed since it was verified. The caller may then call Prove again.
func (p *Proof) Begin() (_ *Upload, err error) {
	u := p.u
	defer func() {
		if err != nil {
			u.Close()
		}
	}()
	if err := u.encode(context.Background()); err != nil {
		return nil, err
	}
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
	u.Record.Incarnation, err = u.p.ensureIncarnation()
	if err != nil {
		return nil, err
	}
	return u, u.writeIntent()
}

// ensureIncarnation returns the partition's incarnation, and generates one if necessary. It writes
// the registry entry first, and then the partition's state file. A fork replaces an incarnation
// that it has inherited.
func (p *Partition) ensureIncarnation() (marker.Incarnation, error) {
	v := p.v
	if err := p.recordCompactedUpload(); err != nil {
		return marker.Incarnation{}, err
	}
	v.mu.RLock()
	state := p.state
	path := p.path
	rules := v.broker
	v.mu.RUnlock()
	if state.Incarnation != "" {
		inc, err := marker.ParseIncarnation(state.Incarnation)
		if err != nil {
			return inc, err
		}
		reg, ok := v.registry.Get(inc)
		if ok && !v.owner.Inherited(reg) && reg.Shift == 0 {
			return inc, nil
		}
	}
	inc := marker.NewIncarnation()
	reg := storefmt.Registration{Prefix: storefmt.PartitionKey(v.opt.Prefix, v.owner.Name(), path, inc), Path: path, Layout: rules.Kind()}
	if err := v.registry.Create("mint:registry", inc, reg); err != nil {
		return inc, err
	}
	return inc, p.saveState("mint:partition", func(s *backing.PartitionState) { s.Incarnation = inc.String() })
}

// writeIntent assigns the upload's ids and keys, raises the format version if necessary, and writes
// the intent.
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
		return marker.Write(u.v.dirs.intents, backing.UploadFile(u.Record), u.Record)
	})
}

// assignKeys sets the key of each object, and the metadata of the segment's object.
func (u *Upload) assignKeys() (err error) {
	dir, err := u.v.openDir(u.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	read := func(name string) ([]byte, error) { return durable.ReadFile(dir, name, maxSmallFile) }
	reg, err := u.v.registry.Lookup(u.Record)
	if err != nil {
		return err
	}
	for i := range u.Objects {
		o := &u.Objects[i]
		if o.Log {
			o.Metadata = remote.Metadata(u.Record)
			maps.Copy(o.Metadata, u.broker.AboutSegment(read, u.Record.Start, u.Record.End))
			if u.p.Compacted() {
				o.Metadata[storefmt.CompactedKey] = storefmt.CompactedValue(u.sparse)
			}
			if u.broker.Kind() == layout.Kafka && storefmt.Truncated(reg.Path) {
				o.Metadata[storefmt.PartitionNameKey] = u.p.kafkaName()
			}
		}
		o.Key = reg.Key(u.Record, o.suffix)
	}
	return nil
}

// Commit durably writes the upload's marker to N.uploaded. The caller must have verified every
// object in the store. Commit fails with a [*Refused] if the segment has changed since it was read.
// If the marker is not written, the objects get a tombstone.
func (u *Upload) Commit() error {
	if err := u.commit(); err != nil {
		return errors.Join(err, u.Abort())
	}
	return u.v.step("upload:intent-gone", func() error {
		return durable.Unlink(u.v.dirs.intents, backing.UploadFile(u.Record))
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
	name := backing.UploadedName(u.home.name)
	// the marker of an earlier segment with this name; see addHoles
	if old, err := marker.Read(dir, name); err == nil {
		if err := u.v.deletions.MoveMarker("upload:tombstone", dir, name, old); err != nil {
			return err
		}
	}
	err = u.v.step("upload:record", func() error { return marker.Write(dir, name, u.Record) })
	if err != nil {
		// The marker may exist despite the error. The tombstone that Commit writes next invalidates
		// it.
		_ = durable.Unlink(dir, name)
		return err
	}
	f.setState(Uploaded, byOperation)
	f.rec = u.Record
	*f.ensureTransfer() = fileTransfer{markerLink: u.home}
	u.v.fileChangedLocked(f)
	return nil
}

// Abort turns the intent into a tombstone, so that any uploaded objects are deleted later.
func (u *Upload) Abort() error {
	if u.share.aborted {
		return nil
	}
	err := u.v.deletions.MoveMarker("upload:abort", u.v.dirs.intents, backing.UploadFile(u.Record), u.Record)
	u.share.aborted = err == nil
	return err
}

// Close closes the upload's descriptors, and drops the backing file from the page cache. Consumers
// read the mount's pages, which stay cached.
func (u *Upload) Close() {
	if u.dropPages != nil {
		u.dropPages()
		u.dropPages = nil
	}
	if u.encoded != nil {
		u.encoded.Close()
	}
	for _, fd := range u.fds {
		_ = unix.Close(fd)
	}
	u.fds = nil
}

package volume

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/payload"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	maxObject      = 5 << 30 // S3's limit for one PUT, in bytes
	maxSidecarSize = 64 << 20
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
	Record  marker.Marker
	Objects []UploadObject // the segment is last; empty if an existing upload was adopted
	// Anomaly says why the segment failed verification, in which case it is uploaded unchanged. It is
	// nil for a valid segment.
	Anomaly *VerificationError

	transfers *Transfers
	p         *Partition
	broker    *layout.Broker
	segment   Segment
	file      *File
	logLink   link
	changes   int64
	sidecars  []sidecarStat    // as of the verification
	anchored  bool             // set if the next segment has an anchor file
	sparse    bool             // set if the log cleaner has removed records, or may have
	payload   *payload.Payload // nil until Verify has the encryption key
	share     sharedUpload
	goodCopy  goodCopySearch
	fds       []int
}

// Prepare combines Verify, Encode and Begin. It verifies a sealed segment and writes the intent of
// its upload.
func (tr *Transfers) Prepare(ctx context.Context, p *Partition, s Segment) (*Upload, error) {
	verified, err := tr.Verify(ctx, p, s)
	if err != nil {
		return nil, err
	}
	if err := verified.Encode(ctx); err != nil {
		verified.Close()
		return nil, err
	}
	return verified.Begin()
}

// Begin generates the ids and keys of the upload, and writes the intent. The Verified cannot be
// used again, even after an error. Begin fails with a [*Refused] if the segment or a sidecar file
// has changed since it was verified. The caller may then call Verify again.
func (p *Verified) Begin() (_ *Upload, err error) {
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
	if err := u.refuseIfChanged(); err != nil {
		return nil, err
	}
	u.Record.Incarnation, err = u.transfers.ensureIncarnation(u.p)
	if err != nil {
		return nil, err
	}
	return u, u.writeIntent()
}

// refuseIfChanged fails with a [*Refused] if the segment or a sidecar file has changed since it was
// verified.
func (u *Upload) refuseIfChanged() error {
	changes, idle := u.file.changesIfIdle()
	if !idle || changes != u.changes {
		return refuse(status.ReasonChanged)
	}

	dir, err := u.transfers.disk.OpenDir(u.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	sidecars, err := u.statSidecars(dir, u.Record.Start)
	if err != nil {
		return err
	}
	if !slices.Equal(sidecars, u.sidecars) {
		return refuse(status.ReasonChanged)
	}
	return nil
}

// SendError returns why the objects of an upload could not be sent. If the broker has changed the
// files meanwhile, that is a [*Refused] instead of err, which would blame the store for a wrong
// checksum or a short body.
func SendError(u *Upload, err error) error {
	refused, changed := errors.AsType[*Refused](u.refuseIfChanged())
	if changed {
		return refused
	}
	return err
}

// ensureIncarnation returns the partition's incarnation, and generates one if necessary. It writes
// the registry entry first, and then the partition's state file. A fork replaces an incarnation
// that it has inherited.
func (tr *Transfers) ensureIncarnation(p *Partition) (marker.Incarnation, error) {
	if err := tr.compaction.recordCompactedUpload(p); err != nil {
		return marker.Incarnation{}, err
	}
	state, path, rules := p.savedState()
	if state.Incarnation != "" {
		inc, err := marker.ParseIncarnation(state.Incarnation)
		if err != nil {
			return inc, err
		}
		reg, ok := tr.registry.Get(inc)
		if ok && !tr.owner.Inherited(reg) && reg.Shift == 0 {
			return inc, nil
		}
	}
	inc := marker.NewIncarnation()
	reg := bucket.Registration{Prefix: bucket.PartitionKey(tr.prefix, tr.owner.Name(), path, inc), Path: path, Layout: rules.Kind()}
	if err := tr.registry.Create("mint:registry", inc, reg); err != nil {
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
	if err := u.assignKeys(); err != nil {
		return err
	}
	return u.transfers.disk.Step("upload:intent", func() error {
		return marker.Write(u.transfers.disk.Intents, backing.UploadFile(u.Record), u.Record)
	})
}

// assignKeys sets the key of each object, and the metadata of the segment's object.
func (u *Upload) assignKeys() (err error) {
	files, _ := u.p.logFiles() // readers need none of them in the metadata
	read := func(name string) ([]byte, error) { return files[name], nil }
	reg, err := u.transfers.registry.Lookup(u.Record)
	if err != nil {
		return err
	}
	for i := range u.Objects {
		o := &u.Objects[i]
		if o.Log {
			o.Metadata = remote.Metadata(u.Record)
			o.Metadata[bucket.UploadedBelowKey] = strconv.FormatUint(u.p.uploadedBelow(u.Record.Start), 10)
			maps.Copy(o.Metadata, u.broker.SegmentMetadata(read, u.Record.Start, u.Record.End))
			if u.p.Compacted() {
				o.Metadata[bucket.CompactedKey] = bucket.CompactedValue(u.sparse)
			}
			if u.broker.Kind() == layout.Kafka && bucket.Truncated(reg.Path) {
				o.Metadata[bucket.PartitionNameKey] = kafkaName(u.p.Name())
			}
		}
		o.Key = reg.Key(u.Record, o.suffix)
	}
	return nil
}

// Close closes the upload's descriptors, and drops the backing file from the page cache.
func (u *Upload) Close() {
	u.dropPages()
	u.payload.Close()
	for _, fd := range u.fds {
		_ = unix.Close(fd)
	}
	u.fds = nil
}

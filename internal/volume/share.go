package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// sharedKeyPrefix returns the key prefix of the partition's shared objects, or "" if its segments
// are not shared. A partition stays in the group of its first shared upload, because its markers
// locate their objects through that prefix.
func (tr *Transfers) sharedKeyPrefix(p *Partition) string {
	group := tr.member.GroupName()
	if group == "" {
		return ""
	}
	return tr.table.sharedKeyOf(p, tr.member.Sharing.Prefix, group)
}

// kafkaName returns the name that a Kafka partition has on every replica.
func kafkaName(name layout.Partition) string {
	return name.Topic + "-" + name.Number
}

// joinGroup durably records the key prefix of an incarnation's shared objects in the registry. It
// must be called before the incarnation's first shared marker is written.
func (tr *Transfers) joinGroup(inc marker.Incarnation, key string) error {
	tr.registry.Lock() // keeps Put from recreating an entry that is being removed
	defer tr.registry.Unlock()
	reg, ok := tr.registry.Get(inc)
	switch {
	case !ok:
		return refuse(status.ReasonGone)
	case reg.Shared == key:
		return nil
	case reg.Shared != "":
		return refuse(status.ReasonChanged)
	}
	reg.Shared = key
	return tr.registry.Put("share:registry", inc, reg)
}

// sharedUpload is an upload's state in the sharing protocol.
type sharedUpload struct {
	key        string            // key prefix of the partition's shared objects; "" if the upload is private
	found      marker.UploadID   // an existing upload of the same data; 0 if there is none
	rejected   []marker.UploadID // existing uploads of the same data that cannot be adopted
	referenced bool              // set when the reference is in the store
	aborted    bool              // set when the intent has become a tombstone
	closed     bool              // set when Verified.CloseFiles has closed the descriptors
}

// FindOrClaim checks whether another volume has uploaded the same data, and otherwise claims the
// upload. If another volume is uploading the data now, it fails with a [*share.ClaimedError], which
// gives the latest time for the next check. FindOrClaim can be called again after any error.
//
// For a segment that may be damaged, it first looks for another replica's good copy. A segment that has
// failed verification is never claimed.
//
// FindOrClaim does nothing if the volume does not share objects. If it is not called, Begin starts
// a private upload.
func (p *Verified) FindOrClaim(ctx context.Context) error {
	u := p.u
	key := u.transfers.sharedKeyPrefix(u.p)
	if key == "" {
		return nil
	}
	if u.goodCopy.wanted {
		if err := u.chooseGoodCopy(ctx, key); err != nil {
			return err
		}
	}

	isUnverified := u.Record.Flags&marker.FlagBlockChecksums != 0 // it may differ between replicas
	if u.goodCopy.chosen || u.goodCopy.otherwise != nil || isUnverified {
		return nil
	}
	u.share.key = key
	return u.findOrClaim(ctx)
}

// ReleaseClaim gives up the volume's claim on a segment that it could not upload, if it has one.
func (tr *Transfers) ReleaseClaim(ctx context.Context, p *Partition, s Segment) {
	ctx, cancel := context.WithTimeout(ctx, storeCheckTimeout)
	defer cancel()
	if err := tr.group.ReleaseClaim(ctx, tr.sharedKeyPrefix(p), s.Start); err != nil {
		tr.log.Debug("cannot release an upload claim, which will expire", "segment", s.Name(), "err", err)
	}
}

func (u *Upload) findOrClaim(ctx context.Context) (err error) {
	return u.transfers.disk.Point("share:look", func() error {
		folder := bucket.FolderOf(u.share.key, u.Record.Start, u.Record.LogHash)
		u.share.found, err = u.transfers.group.FindOrClaim(ctx, folder, u.share.rejected...)
		return err
	})
}

// CloseFiles closes the descriptors of a verified segment while another volume uploads it. Begin
// can then only adopt an existing upload, and refuses to start a new one.
func (p *Verified) CloseFiles() {
	p.u.Close()
	p.u.share.closed = true
}

// assignSharedIDs sets the upload id of a shared upload, and generates the id of its reference.
func (u *Upload) assignSharedIDs() error {
	if err := u.transfers.joinGroup(u.Record.Incarnation, u.share.key); err != nil {
		return err
	}
	u.Record.Flags |= marker.FlagShared
	u.Record.RefID = marker.NewRefID()
	u.Record.UploadID = cmp.Or(u.share.found, marker.NewUploadID())
	u.share.aborted = false
	return nil
}

// Reference writes the volume's reference, which keeps other volumes from deleting the objects that
// the upload is about to PUT. If another volume has uploaded the same data, Reference adopts that
// upload and clears Objects. verify, if it is not nil, then checks that the adopted object has the
// segment's data.
//
// Reference can be called again after any error except a [*Refused]. It does nothing if the upload
// is not shared.
func (u *Upload) Reference(ctx context.Context, verify func(context.Context, UploadObject) error) error {
	for u.Record.Shared() && !u.share.referenced {
		if err := u.refuseIfPlain(ctx); err != nil {
			return err
		}
		err := u.transfers.disk.Point("share:hold", func() error { return u.takeReference(ctx, verify) })
		if err == nil {
			u.share.referenced = true
			return nil
		}
		if !errors.Is(err, share.ErrNotAdoptable) {
			return err
		}
		if u.goodCopy.chosen { // the next attempt chooses again
			u.file.ensureRare().upload.rejected.Store(u.share.found, true)
			return fmt.Errorf("%w: %w", refuse(status.ReasonChanged), err)
		}
		u.transfers.log.Info("cannot share a segment that another volume uploaded; uploading it again", "segment", u.logLink.name, "err", err)
		if err := u.restart(ctx); err != nil {
			return fmt.Errorf("%w: %w", refuse(status.ReasonChanged), err)
		}
	}
	return nil
}

func (u *Upload) takeReference(ctx context.Context, verify func(context.Context, UploadObject) error) error {
	reg, err := u.transfers.registry.Lookup(u.Record)
	if err != nil {
		return err
	}
	stem := bucket.Stem(reg.Stem(u.Record))
	if u.share.found == 0 {
		return u.transfers.group.PutRef(ctx, stem, u.Record.RefID)
	}
	var compare func() error
	if verify != nil {
		log := UploadObject{Key: stem.Log(), Body: u.payload.Log(), Log: true}
		compare = func() error { return verify(ctx, log) }
	}
	local := new(u.payload.Log())
	if u.goodCopy.chosen {
		local = nil
	}
	own, err := remote.Of(reg, u.Record).AdoptFound(ctx, u.transfers.group, kafkaName(u.p.Name()), local, compare)
	if errors.Is(err, share.ErrNotAdoptable) && errors.Is(err, objstore.ErrChecksum) {
		u.transfers.repairer.suspect(u.file, own, own, true)
	}
	if err != nil {
		return err
	}
	u.Record = own
	u.Objects = nil
	return nil
}

// restart begins the upload again with new ids, because the existing upload cannot be adopted. The
// reference of the failed attempt gets a tombstone.
func (u *Upload) restart(ctx context.Context) error {
	if err := u.Abort(); err != nil {
		return err
	}
	u.share.rejected = append(u.share.rejected, u.share.found)
	if err := u.findOrClaim(ctx); err != nil {
		return err
	}
	if err := u.encode(ctx); err != nil {
		return err
	}
	return u.writeIntent()
}

// StaggerDelay returns the stagger delay of a newly sealed segment: how long this volume leaves the
// upload to the other volumes that have the partition, unless the upload is urgent. It is 0 for the
// first volume in the order. It is also 0 for a segment that an attach has written: Kafka would not
// roll at its end, so a new replica gets the same boundaries only from the store.
func (tr *Transfers) StaggerDelay(p *Partition, s Segment) time.Duration {
	p.table.mu.RLock()
	attachedEnd := p.state.Attach.End
	p.table.mu.RUnlock()
	if len(tr.group.Others()) == 0 || s.Start < attachedEnd {
		return 0
	}
	return tr.member.StaggerDelay(p.currentReplicaPath(), s.Start)
}

package segments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/store/share"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// sharedKeyPrefix returns the key prefix of the partition's shared objects, or "" if its segments
// are not shared. A partition stays in the group of its first shared upload, because its markers
// locate their objects through that prefix.
func (p *Partition) sharedKeyPrefix() string {
	v := p.v
	group := v.ShareGroup()
	if group == "" {
		return ""
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	if reg, _ := v.registry.Get(p.state.ID()); reg.Shared != "" {
		return reg.Shared
	}
	return storefmt.SharedKey(v.opt.Share.Prefix, group, p.replicaPath())
}

// replicaPath returns the path that the partition's directory has on every replica, without the
// suffix that the broker appends while it moves or deletes the partition. The caller holds v.mu.
func (p *Partition) replicaPath() string {
	name := p.name.Topic + "-" + p.name.Number
	if dir, base := path.Split(p.path); strings.HasPrefix(base, name) {
		return dir + name
	}
	return p.path
}

// kafkaName returns the name that a Kafka partition has on every replica.
func (p *Partition) kafkaName() string {
	name := p.Name()
	return name.Topic + "-" + name.Number
}

// joinGroup durably records the key prefix of an incarnation's shared objects in the registry. It
// must be called before the incarnation's first shared marker is written.
func (v *Volume) joinGroup(inc marker.Incarnation, key string) error {
	v.registry.Lock() // keeps Put from recreating an entry that is being removed
	defer v.registry.Unlock()
	reg, ok := v.registry.Get(inc)
	switch {
	case !ok:
		return refuse(ReasonGone)
	case reg.Shared == key:
		return nil
	case reg.Shared != "":
		return refuse(ReasonChanged)
	}
	reg.Shared = key
	return v.registry.Put("share:registry", inc, reg)
}

// sharedUpload is an upload's state in the sharing protocol.
type sharedUpload struct {
	key        string            // key prefix of the partition's shared objects; "" if the upload is private
	found      marker.UploadID   // an existing upload of the same data; 0 if there is none
	rejected   []marker.UploadID // existing uploads of the same data that cannot be adopted
	referenced bool              // set when the reference is in the store
	aborted    bool              // set when the intent has become a tombstone
	closed     bool              // set when Proof.Rest has closed the descriptors
}

// Look checks whether another volume has uploaded the same data, and otherwise claims the upload.
// If another volume is uploading the data now, it fails with a [*share.ClaimedError], which gives
// the latest time for the next check. Look can be called again after any error.
//
// Look does nothing if the volume does not share objects. If it is not called, Begin starts a
// private upload.
func (p *Proof) Look(ctx context.Context) error {
	u := p.u
	if u.Record.Flags&marker.FlagSums != 0 { // an unverified segment may differ between replicas
		return nil
	}
	u.share.key = u.p.sharedKeyPrefix()
	if u.share.key == "" {
		return nil
	}
	return u.findOrClaim(ctx)
}

func (u *Upload) findOrClaim(ctx context.Context) (err error) {
	return u.v.point("share:look", func() error {
		folder := sharekey.FolderOf(u.share.key, u.Record.Start, u.Record.LogHash)
		u.share.found, err = u.v.group.FindOrClaim(ctx, folder, u.share.rejected...)
		return err
	})
}

// Rest closes the descriptors of a verified segment while another volume uploads it. Begin can then
// only adopt an existing upload, and refuses to start a new one.
func (p *Proof) Rest() {
	p.u.Close()
	p.u.share.closed = true
}

// assignSharedIDs sets the upload id of a shared upload, and generates the id of its reference.
func (u *Upload) assignSharedIDs() error {
	if err := u.v.joinGroup(u.Record.Incarnation, u.share.key); err != nil {
		return err
	}
	u.Record.Flags |= marker.FlagShared
	u.Record.Hold = marker.NewHoldID()
	u.Record.UploadID = cmp.Or(u.share.found, marker.NewUploadID())
	u.share.aborted = false
	return nil
}

// Hold writes the volume's reference, which keeps other volumes from deleting the objects that the
// upload is about to PUT. If another volume has uploaded the same data, Hold adopts that upload and
// clears Objects. verify, if it is not nil, then checks that the adopted object has the segment's
// data.
//
// Hold can be called again after any error except a [*Refused]. It does nothing if the upload is
// not shared.
func (u *Upload) Hold(ctx context.Context, verify func(context.Context, UploadObject) error) error {
	for u.Record.Shared() && !u.share.referenced {
		if err := u.refuseIfPlain(ctx); err != nil {
			return err
		}
		err := u.v.point("share:hold", func() error { return u.takeReference(ctx, verify) })
		if err == nil {
			u.share.referenced = true
			return nil
		}
		if !errors.Is(err, share.ErrNotAdoptable) {
			return err
		}
		u.v.log.Info("cannot share a segment that another volume uploaded; uploading it again", "segment", u.home.name, "err", err)
		if err := u.restart(ctx); err != nil {
			return fmt.Errorf("%w: %w", refuse(ReasonChanged), err)
		}
	}
	return nil
}

func (u *Upload) takeReference(ctx context.Context, verify func(context.Context, UploadObject) error) error {
	reg, err := u.v.registry.Lookup(u.Record)
	if err != nil {
		return err
	}
	stem := sharekey.Stem(reg.Stem(u.Record))
	if u.share.found == 0 {
		return u.v.group.PutRef(ctx, stem, u.Record.Hold)
	}
	var compare func() error
	if verify != nil {
		log := UploadObject{Key: stem.Log(), Body: u.content.Log, Log: true}
		compare = func() error { return verify(ctx, log) }
	}
	own, err := remote.Of(reg, u.Record).AdoptFound(ctx, u.v.group, u.p.kafkaName(), u.content.Log, compare)
	if errors.Is(err, share.ErrNotAdoptable) && errors.Is(err, objstore.ErrChecksum) {
		u.v.repairer.suspect(u.file, own, own, true)
	}
	if err != nil {
		return err
	}
	if err := u.v.format.require(backing.RequiredFormat(own)); err != nil { // it has the uploader's encoding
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

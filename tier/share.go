package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// sharedKeyPrefix begins the keys under which the partition's segments are shared. "": they are not shared. A partition stays in the group in which it
// began, because its records name their objects by that.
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
	return source.SharedKey(v.opt.Share.Prefix, group, p.replicaPath())
}

// replicaPath is the path that the partition's directory has on every replica: without what its broker appends while it moves or deletes it.
// The caller holds v.mu.
func (p *Partition) replicaPath() string {
	name := p.name.Topic + "-" + p.name.Number
	if dir, base := path.Split(p.path); strings.HasPrefix(base, name) {
		return dir + name
	}
	return p.path
}

// joinGroup notes in the registry, durably and before the first shared record of an incarnation, where its shared objects are.
func (v *Volume) joinGroup(inc marker.Incarnation, key string) error {
	v.registry.Lock() // an entry that is removed must not come back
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

// sharedUpload is what an upload has to know of the other volumes.
type sharedUpload struct {
	key        string            // begins the keys of the partition's shared objects; "": the upload is private
	found      marker.UploadID   // the upload of the same bytes that the store has; 0: none
	rejected   []marker.UploadID // of the same bytes, which cannot be adopted
	referenced bool              // the store knows that this volume needs the upload
	aborted    bool              // the intent has become a tombstone
	closed     bool              // the descriptors are given back
}

// Look asks the store whether another volume has uploaded the same bytes. If one is doing so, it fails with a [*share.Claimed], which says when
// to look again at the latest. After any error it can be called again. It does nothing if the volume shares nothing, and without it Begin uploads as if that
// were so.
func (p *Proof) Look(ctx context.Context) error {
	u := p.u
	if u.Record.Flags&marker.FlagSums != 0 { // nobody else may see it in the same way
		return nil
	}
	if u.share.key = u.p.sharedKeyPrefix(); u.share.key == "" {
		return nil
	}
	return u.findOrClaim(ctx)
}

func (u *Upload) findOrClaim(ctx context.Context) (err error) {
	return u.v.point("share:look", func() error {
		folder := share.FolderOf(u.share.key, u.Record.Start, u.Record.LogHash)
		u.share.found, err = u.v.group.FindOrClaim(ctx, folder, remote.MayBeCopy(u.v.opt.Store, u.Record), u.share.rejected...)
		return err
	})
}

// Rest gives the descriptors of a proof back while another volume uploads the segment. Begin then refuses to upload it anew.
func (p *Proof) Rest() {
	p.u.Close()
	p.u.share.closed = true
}

// assignSharedIDs names a shared upload and the hold that keeps it.
func (u *Upload) assignSharedIDs() error {
	if u.share.found == 0 && u.share.closed {
		return refuse(ReasonChanged)
	}
	if err := u.v.joinGroup(u.Record.Incarnation, u.share.key); err != nil {
		return err
	}
	u.Record.Flags |= marker.FlagShared
	u.Record.Hold = marker.NewHoldID()
	u.Record.UploadID = cmp.Or(u.share.found, marker.NewUploadID())
	u.share.aborted = false
	return nil
}

// Hold keeps others from deleting what the upload is about to put. If another volume has put the same bytes, it holds these and leaves nothing in Objects.
// prove, if not nil, proves that the store has the bytes of an object which is not to be put. After an error Hold can be called again, unless that is a
// [*Refused]. It does nothing if the volume shares nothing.
func (u *Upload) Hold(ctx context.Context, verify func(context.Context, UploadObject) error) error {
	for u.Record.Shared() && !u.share.referenced {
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
	stem := share.Stem(reg.Stem(u.Record))
	if u.share.found == 0 {
		return u.v.group.PutRef(ctx, stem, u.Record.Hold)
	}
	var compare func() error
	if verify != nil {
		log := u.Objects[len(u.Objects)-1]
		log.Body = u.content.Log
		compare = func() error { return verify(ctx, log) }
	}
	own, err := remote.Of(reg, u.Record).AdoptFound(ctx, u.v.group, u.content.Log, compare)
	if errors.Is(err, share.ErrNotAdoptable) && errors.Is(err, objstore.ErrChecksum) {
		u.v.repairer.suspect(u.file, own, own, true)
	}
	if err != nil {
		return err
	}
	u.Record, u.Objects = own, nil
	return nil
}

// restart begins the upload again under new names, because the one that was found is no good. What was put for that is released.
func (u *Upload) restart(ctx context.Context) error {
	if err := u.Abort(); err != nil {
		return err
	}
	u.share.rejected = append(u.share.rejected, u.share.found)
	if err := u.findOrClaim(ctx); err != nil {
		return err
	}
	return u.writeIntent()
}

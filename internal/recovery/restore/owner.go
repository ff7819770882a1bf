package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
)

// checkClaim returns an error if the volume must not be claimed yet. now is the time on the store's
// clock.
func (r *run) checkClaim(now time.Time) error {
	v := r.volume
	switch {
	case r.claims.lost && r.As == "" && !(r.TakeOver && r.Explicit):
		return fmt.Errorf("%w: another restore or mount has claimed volume %s since this restore began. If that directory "+
			"is no longer in use, add --volume %[2]s --take-ownership", ownership.ErrNotOwner, r.Volume)
	case r.claims.ownerChanged || r.claims.ownsAlready:
		return nil // whileOwner checks in the store that the claim is still valid
	case r.As != "":
		// An interrupted claim leaves a heartbeat without an owner object.
		if r.catalog.Volume(r.As) != nil && !r.claims.attempted {
			return fmt.Errorf("volume %s already exists in the store; choose another name with --as", r.As)
		}
	case r.TakeOver && r.Explicit:
	case !v.Owner.WritesHeartbeats && !r.Explicit:
		return fmt.Errorf("tierfs cannot tell whether the mount of volume %s is still running, because its version "+
			"wrote no heartbeats. If its disk or machine is permanently gone, add --volume %[1]s", r.Volume)
	case v.Running:
		return fmt.Errorf("volume %s is in use: its mount wrote a heartbeat %s ago (broker %q). Run this command "+
			"again after %s without a heartbeat; if you know that the mount has stopped permanently, "+
			"add --volume %[1]s --take-ownership; to rehearse a restore, add --as NAME", r.Volume, max(now.Sub(v.Heartbeat), 0).Round(time.Second), v.Broker(), bucket.HeartbeatTimeout)
	}
	return nil
}

// whileOwner claims the volume for the directory, and calls f. It writes heartbeats until f
// returns, and fails if another mount or restore has claimed the volume meanwhile.
func (r *run) whileOwner(ctx context.Context, f func(context.Context, *volume.Volume) error) error {
	v, err := volume.Open(ctx, volume.Options{Root: r.staging, Store: r.Store, Prefix: r.Prefix, Location: r.Location, Share: membership.Sharing{Prefix: r.SharePrefix}, Log: r.Log})
	if err != nil {
		return err
	}
	defer v.Close() // the volume has no unsaved state
	mayTake := (r.As == "" || len(r.completing) > 0) && (!r.claims.ownerChanged || (r.TakeOver && r.Explicit))
	if err = v.Owner.Check(ctx); errors.Is(err, ownership.ErrNotOwner) && mayTake {
		err = v.Owner.Take(ctx, false)
	}
	if err != nil {
		return fmt.Errorf("claim volume %s: %w", r.result.Volume, err)
	}
	stop := make(chan struct{})
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() {
		for tick := time.Tick(ownership.HeartbeatInterval / 2); ; {
			select {
			case <-tick:
				if err := v.Owner.Heartbeat(ctx); err != nil {
					r.Log.Warn("cannot write a heartbeat", "err", err)
				}
			case <-stop:
				return
			}
		}
	})
	err = f(ctx, v)
	close(stop)
	heartbeats.Wait()
	if err != nil {
		return err
	}
	// The final heartbeat states that no mount is running, so that the restore of another broker
	// does not rely on this volume for missing records.
	if err := v.Owner.FinalHeartbeat(ctx); err != nil {
		return fmt.Errorf("confirm that this restore still owns volume %s: %w", r.result.Volume, err)
	}
	return nil
}

// writeIdentity writes the volume's identity, unless an earlier run has done so.
func (r *run) writeIdentity() error {
	state, err := durable.Mkdir(r.staging, backing.StateDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	id := r.identity()
	var have backing.Identity
	switch err := backing.ReadJSON(state, backing.VolumeFile, &have); {
	case err == nil && have.Name != id.Name:
		return otherRestoreError(have.Name)
	case err == nil:
		return backing.RaiseFormat(state)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if err := backing.CreateJSON(state, backing.VolumeFile, id); err != nil {
		return err
	}
	return backing.RaiseFormat(state)
}

func otherRestoreError(volume string) error {
	return fmt.Errorf("a restore of volume %s into this directory is not finished; run that restore again, or restore into a new directory", volume)
}

// identity returns the identity of the restored volume, which is either the lost volume or a new
// clone of it.
func (r *run) identity() backing.Identity {
	owner := r.volume.Owner
	id := backing.Identity{ID: owner.Volume, Name: r.result.Volume, CloneOf: owner.CloneOf}
	if r.As != "" {
		id.ID = ""
		id.CloneOf = cmp.Or(owner.Volume, r.Volume)
		if clone := r.catalog.Volume(r.As); clone != nil && len(r.completing) > 0 {
			id.ID = clone.Owner.Volume
		}
	}
	if r.volume.Clone() && id.CloneOf == "" {
		id.CloneOf = "unknown" // a clone that did not record its original
	}
	id.Shares = id.CloneOf == "" && (r.hasShared || hasMarker(r.logs, marker.Marker.Shared))
	if !id.Valid() {
		var b [16]byte
		_, _ = rand.Read(b[:]) // never fails
		id.ID = hex.EncodeToString(b[:])
	}
	return id
}

func hasMarker(logs []*catalog.Reader, of func(marker.Marker) bool) bool {
	return slices.ContainsFunc(logs, func(l *catalog.Reader) bool {
		return slices.ContainsFunc(l.Segments, func(s *catalog.Segment) bool { return of(s.Copies[0].Marker) })
	})
}

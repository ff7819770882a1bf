package restore

import (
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

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

// mayTake returns an error if the volume must not be taken over yet.
func (r *run) mayTake(ctx context.Context, c *inventory.Contents) error {
	if r.As != "" {
		_, err := r.Store.Head(ctx, source.OwnerKey(r.Prefix, r.As))
		if err == nil && !r.claimed() {
			return fmt.Errorf("there is a volume %s in the store already; choose another name with --as", r.As)
		}
		if errors.Is(err, objstore.ErrNotFound) {
			err = nil
		}
		return err
	}
	if r.claimed() || r.TakeOver && r.Typed {
		return nil // the store says whether the claim still holds
	}
	if !c.Owner.Signs {
		if r.Typed {
			return nil
		}
		return fmt.Errorf("nothing says whether the mount that had volume %s still lives: the version that claimed it gave no signs of life. "+
			"If its disk or machine is gone for good, add --volume %[1]s", r.Volume)
	}
	if c.Sign.IsZero() {
		return nil
	}
	now, err := objstore.Clock(ctx, r.Store, r.Prefix)
	if err != nil {
		return err
	}
	if age := now.Sub(c.Sign); age <= source.LivesFor {
		return fmt.Errorf("volume %s is in use: its mount gave a sign of life %s ago (broker %q). When there was none for %s, run this again; if you know that this mount has "+
			"ended and will not come back, add --volume %[1]s --take-ownership; to only try a restore, add --as NAME", r.Volume, max(age, 0).Round(time.Second), c.Owner.Broker, source.LivesFor)
	}
	return nil
}

// claimed reports whether an earlier run has begun to claim the volume for this directory.
func (r *run) claimed() bool {
	var st unix.Stat_t
	return unix.Fstatat(r.Root, source.StateDir+"/restore/"+source.StateDir+"/"+source.EpochFile, &st, unix.AT_SYMLINK_NOFOLLOW) == nil
}

// whileOwner claims the volume for the directory, and calls f. It gives signs of life until f returns, and fails if somebody else has
// taken the volume meanwhile.
func (r *run) whileOwner(ctx context.Context, f func(context.Context, *tier.Volume) error) error {
	before := r.claimed()
	v, err := tier.Open(ctx, tier.Options{Root: r.staging, Store: r.Store, Prefix: r.Prefix, Log: r.Log})
	if err != nil {
		return err
	}
	defer v.Close() // it has nothing that could be lost
	if err = v.CheckOwner(ctx); errors.Is(err, tier.ErrNotOwner) && r.As == "" && (!before || r.TakeOver && r.Typed) {
		err = v.TakeOwnership(ctx, false)
	}
	if err != nil {
		return fmt.Errorf("claim volume %s: %w", r.result.Volume, err)
	}
	stop := make(chan struct{})
	var signs sync.WaitGroup
	signs.Go(func() {
		for tick := time.Tick(tier.SignInterval / 2); ; {
			select {
			case <-tick:
				if err := v.GiveSign(ctx); err != nil {
					r.Log.Warn("no sign of life could be given", "err", err)
				}
			case <-stop:
				return
			}
		}
	})
	err = f(ctx, v)
	close(stop)
	signs.Wait()
	if err != nil {
		return err
	}
	if err := v.CheckOwner(ctx); err != nil {
		return fmt.Errorf("volume %s was claimed by somebody else during the restore: %w", r.result.Volume, err)
	}
	return nil
}

// identify writes who the volume is, if an earlier run has not done so.
func (r *run) identify(c *inventory.Contents) error {
	state, err := durable.Mkdir(r.staging, source.StateDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	id := source.Identity{ID: c.Owner.Volume, Name: r.result.Volume, Shares: r.form >= source.SharedForm || hasRecord(c, marker.Record.Shared)}
	var have source.Identity
	switch err := source.ReadJSON(state, source.VolumeFile, &have); {
	case err == nil && have.Name != id.Name:
		return fmt.Errorf("a restore of volume %s into this directory is not finished; run it again, or empty the directory", have.Name)
	case err == nil:
		return r.refuseFirst(state, c)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if r.As != "" || !id.Valid() {
		var b [16]byte
		_, _ = rand.Read(b[:]) // never fails, see its doc
		id.ID = hex.EncodeToString(b[:])
	}
	if err := source.CreateJSON(state, source.VolumeFile, id); err != nil {
		return err
	}
	return r.refuseFirst(state, c)
}

// refuseFirst keeps the first release from a volume that it cannot serve: it does not know every form of records, and would delete objects that are
// another volume's.
func (r *run) refuseFirst(state int, c *inventory.Contents) error {
	later := r.form > source.FirstForm || hasRecord(c, func(rec marker.Record) bool { return rec.Flags != 0 })
	if !later && r.As == "" {
		return nil
	}
	return source.RaiseForm(state, max(r.form, source.FlagsForm))
}

func hasRecord(c *inventory.Contents, of func(marker.Record) bool) bool {
	return slices.ContainsFunc(c.Partitions, func(p *inventory.Partition) bool { return slices.ContainsFunc(p.Records, of) })
}

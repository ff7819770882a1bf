package tier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
)

// ErrNotOwner: the store says that another instance owns the volume, or that this
// source is an older state of it, or the options name another location than the
// volume's. Such a source is read, but it uploads, evicts and deletes nothing. The
// condition may pass, so the caller checks again periodically.
var ErrNotOwner = errors.New("this mount does not own its volume")

// ownerState is what the store said.
type ownerState struct {
	decided bool  // guarded by Volume.mu, like err
	err     error // nil: this mount is the owner

	signed atomic.Pointer[time.Time] // when this mount gave its last sign of life; nil: never

	clone atomic.Bool // the identity has a CloneOf

	// What follows is for whoever holds Volume.asking.
	claimed bool      // this mount has owned the volume
	missed  time.Time // since when the owner object, which was there, is missing; zero: it is not
	clock   storeClock
	left    string // what another volume has under this one's name; "": not looked at

	location *source.Location // what the next claim records; nil: it keeps what is recorded
}

// taking says whether a mount may claim what the store says is not its own.
type taking int

const (
	takeNothing taking = iota
	takeAtMount        // Options.TakeOwnership
	takeNow            // TakeOwnership
	takeLost           // the same, though what only the store has is not there
)

// Owner tells whether this mount owns the volume: nil, ErrNotOwner with the
// reason, or another error while nobody could ask the store yet.
func (v *Volume) Owner() error {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if !v.owner.decided {
		return errors.New("ownership has not been checked with the store yet")
	}
	return v.owner.err
}

func (v *Volume) ownerKey() string {
	return source.OwnerKey(v.opt.Prefix, v.id.Name)
}

// CheckOwner makes sure that the store names this mount as the volume's owner. The
// first call of a mount claims the volume for the mount's epoch; later ones look
// again. It fails with [ErrNotOwner], or with the store's error. One that is not the
// owner may be it later: the store was not mounted, or whoever owned the volume has
// given no sign of life for long.
func (v *Volume) CheckOwner(ctx context.Context) error { return v.decideOwner(ctx, takeNothing) }

// TakeOwnership makes this mount the volume's owner, whoever was it, unless another
// volume lives under the same name, or this store has none of the segments that only a
// store has: then it fails with [ErrNotOwner], the latter not if they are lost.
//
// At another location than the volume's, it moves the volume if the prefix is the same and the
// volume's owner object is there. Otherwise it forks the volume, which changes its id for good.
func (v *Volume) TakeOwnership(ctx context.Context, lost bool) error {
	if lost {
		return v.decideOwner(ctx, takeLost)
	}
	return v.decideOwner(ctx, takeNow)
}

// beginAsking takes asking, until done is called.
func (v *Volume) beginAsking(ctx context.Context) (done func(), err error) {
	select {
	case v.asking <- struct{}{}:
		return func() { <-v.asking }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (v *Volume) decideOwner(ctx context.Context, take taking) error {
	done, err := v.beginAsking(ctx)
	if err != nil {
		return err
	}
	defer done()
	// The setting is for a mount's first claim. Later ones, and those of a successor, would
	// take back what somebody else was given meanwhile.
	if spent := v.owner.claimed || v.opt.Takeover && v.Identity().previous.Claimed; take == takeNothing && v.opt.TakeOwnership && !spent {
		take = takeAtMount
	}
	err = v.checkOwner(ctx, take)
	if err == nil || errors.Is(err, ErrNotOwner) {
		v.mu.Lock()
		v.owner.decided, v.owner.err = true, err
		v.mu.Unlock()
	}
	v.owner.claimed = v.owner.claimed || err == nil
	return err
}

func (v *Volume) checkOwner(ctx context.Context, take taking) error {
	if !v.owner.claimed {
		if err := v.checkLocation(ctx, take); err != nil {
			return err
		}
	}
	have, err := v.readOwner(ctx)
	if errors.Is(err, objstore.ErrNotFound) {
		return v.claimMissing(ctx, take)
	}
	if err != nil {
		return err
	}
	v.owner.missed = time.Time{}
	id := v.Identity()
	switch {
	case have.Epoch == id.Epoch && have.Nonce == id.Nonce && have.Instance == id.Instance:
		if v.owner.claimed {
			return nil
		}
		return v.saveClaimed(id.previous.Signs) // a claim whose response was lost
	case id.cloneOf != "" && have.Volume == id.cloneOf && !id.previous.Claimed && slices.Contains(id.previous.Ours, have.Nonce):
		return v.claim(ctx, false) // a released version let this disk claim here before it was forked
	case have.Volume != id.ID:
		return v.claimName(ctx, have, take)
	}
	reason, err := v.stranger(ctx, have)
	switch {
	case err != nil:
		return err
	case reason == "":
		return v.claim(ctx, false)
	case take == takeNothing:
		return fmt.Errorf("%w: %s", ErrNotOwner, reason)
	}
	return v.takeFrom(ctx, have, take, reason)
}

// howToTake is what an operator does who knows better.
const howToTake = "if the original is permanently gone, mount with --take-ownership, or run `tierfs take-ownership` on this mount"

// howToMerge is what an operator does who has put a snapshot or a backup back.
const howToMerge = "stop the broker, unmount, and run `tierfs restore --older --from STORE DIR`, " +
	"which replaces the partitions for which the store has more data"

// stranger says why this source is not the one that claimed the volume last; "": it is.
func (v *Volume) stranger(ctx context.Context, have source.Owner) (reason string, err error) {
	id := v.Identity()
	kin, known := id.here.kinOf(have), have.Epoch <= id.Epoch && slices.Contains(id.previous.Ours, have.Nonce)
	switch {
	case v.owner.claimed && !known:
		return fmt.Sprintf("since this mount claimed it, %s was taken over by instance %s", v.ownerKey(), have.Instance), nil
	case kin == copied:
		return "the directory is a copy, or was moved to another machine or disk; " + howToTake + "; if it was restored from a backup, " + howToMerge, nil
	case !known:
		return olderState(fmt.Sprintf("epoch %d, the store has seen %d", id.previous.Epoch, have.Epoch)), nil
	case have.Signs:
		return v.strangerBySigns(ctx, have, kin)
	case kin == sameSource:
		return "", nil
	}
	return "the directory is a copy, or was moved to another machine or disk, and the tierfs version that ran there wrote no heartbeats; " + howToTake, nil
}

// olderState is the reason why a source that was set back is not the owner.
func olderState(evidence string) string {
	return fmt.Sprintf("the directory was rolled back to an older state: %s; to recover the data uploaded since then, %s; to continue without that data: %s", evidence, howToMerge, howToTake)
}

// strangerBySigns is stranger for a source that knows the last claim, by the signs of life of the mount that made it.
func (v *Volume) strangerBySigns(ctx context.Context, have source.Owner, kin kin) (reason string, err error) {
	switch ahead, err := v.signIsAhead(ctx, have); {
	case err != nil:
		return "", err
	case ahead:
		return olderState(fmt.Sprintf("the mount of epoch %d kept running after this state was saved", have.Epoch)), nil
	case kin == sameSource:
		return "", nil
	}
	age, none, err := v.lastSign(ctx, have.Epoch)
	if err != nil {
		return "", err
	}
	if none || age > source.LivesFor {
		v.log.Info("the volume has moved here: the previous owner has no recent heartbeat", "from", have.Instance, "epoch", have.Epoch)
		return "", nil
	}
	return fmt.Sprintf("the directory is a copy, or has just moved: the original wrote a heartbeat %s ago, "+
		"on another machine or disk; this mount becomes the owner automatically after %s without a heartbeat; %s", age.Round(time.Second), source.LivesFor, howToTake), nil
}

// takeFrom claims the volume for an operator who says that it is this mount's. have is
// zero if nobody owns it.
func (v *Volume) takeFrom(ctx context.Context, have source.Owner, take taking, reason string) error {
	if take != takeLost {
		if err := v.rightStore(ctx); err != nil {
			return err
		}
	}
	if err := v.noteTaken(ctx); err != nil {
		return err
	}
	v.log.Warn("taking ownership of the volume", "reason", reason, "from", have.Instance)
	if have.Epoch >= v.Identity().Epoch {
		v.setEpoch(have.Epoch + 1)
	}
	return v.claim(ctx, have.Epoch == 0)
}

// missedLong is how long the owner object must be missing before a mount makes it anew.
const missedLong = time.Minute

// claimMissing claims a volume that has no owner object. If it had one, this may be
// another store, or one that is not mounted, or the answer is wrong: then it is claimed
// only if the object stays away and the segments are there all the same, or if an
// operator says so.
func (v *Volume) claimMissing(ctx context.Context, take taking) error {
	if !v.Identity().previous.Claimed && !v.owner.claimed {
		return v.claim(ctx, true)
	}
	if take != takeNothing {
		return v.takeFrom(ctx, source.Owner{}, take, v.ownerKey()+" is missing")
	}
	if v.owner.missed.IsZero() {
		v.owner.missed = time.Now()
	}
	if time.Since(v.owner.missed) >= missedLong {
		found, _, _, err := v.findKnown(ctx, false)
		if err != nil {
			return err
		}
		if found {
			v.log.Warn("the volume's owner object is missing but its segments are in the store; claiming the volume again", "object", v.ownerKey())
			return v.claim(ctx, true)
		}
	}
	return fmt.Errorf("%w: the owner object %s is missing, although this volume had one: is this the right store, "+
		"and is it mounted? tierfs checks again every minute; if the store is right, "+
		"mount with --take-ownership, or run `tierfs take-ownership` on this mount", ErrNotOwner, v.ownerKey())
}

// claimName is for a name that belongs to another volume: a disk was replaced and
// store.volume stayed, or two brokers have the same settings. An operator can give the
// name to this one, unless the other one lives. What that left keeps its keys, which are
// never used again.
func (v *Volume) claimName(ctx context.Context, have source.Owner, take taking) error {
	lives, last := false, "last claimed by a tierfs version that wrote no heartbeats"
	if have.Signs {
		age, none, err := v.lastSign(ctx, have.Epoch)
		if err != nil {
			return err
		}
		lives, last = !none && age <= source.LivesFor, "its last heartbeat is "+age.Round(time.Second).String()+" old"
		if none {
			last = "it has no heartbeat"
		}
	}
	// The setting may be an old one: it gives no name to a source that has had another.
	if take > takeAtMount || take == takeAtMount && !v.Identity().previous.Claimed {
		if !lives {
			return v.takeFrom(ctx, have, take, "the name belonged to volume "+have.Volume)
		}
	}
	left, err := v.whatIsLeft(ctx)
	if err != nil {
		return err
	}
	remedy := "set a different store.volume or store.prefix"
	if !lives {
		remedy += "; or, if that volume is permanently gone, mount with --take-ownership, or run `tierfs take-ownership` on this mount: " +
			"this volume then takes the name, and the existing objects are left unchanged"
	}
	return fmt.Errorf("%w: %s belongs to volume %s (broker %q, %s; %s); %s", ErrNotOwner, v.ownerKey(), have.Volume, have.Broker, left, last, remedy)
}

// whatIsLeft says how much there is under the volume's name. It is looked at once.
func (v *Volume) whatIsLeft(ctx context.Context) (string, error) {
	if v.owner.left == "" {
		page, err := v.opt.Store.List(ctx, source.JoinKey(v.opt.Prefix, v.id.Name)+"/", "")
		if err != nil {
			return "", err
		}
		v.owner.left = english.Plural(len(page.Objects), "object", "")
		if page.More {
			v.owner.left += " and more"
		}
	}
	return v.owner.left, nil
}

// claim writes this mount's epoch into the store and reads it back. Of two that
// claim a new volume at once, the first to write stays, or the last where the store
// cannot keep an object from being replaced: the other one may then think for a
// while that it stays, and learns before it deletes anything that it does not. What
// both put until then has keys of its own.
func (v *Volume) claim(ctx context.Context, first bool) error {
	id := v.Identity()
	want := source.Owner{
		Volume: id.ID, Instance: id.Instance, Epoch: id.Epoch, Nonce: id.Nonce, Broker: v.brokerName(), Signs: true, Place: id.here.Place,
		CloneOf: id.cloneOf,
	}
	b, err := json.Marshal(want)
	if err != nil {
		return err
	}
	// Here before there: the store never has a nonce that this disk does not know. And the
	// sign of life before the claim: one without a sign would say that nobody lives.
	state := source.Epoch{Claimed: id.previous.Claimed, Ours: with(id.previous.Ours, id.Nonce), Signs: with(id.previous.Signs, id.Epoch)}
	if err := v.saveEpoch("epoch:local", state); err != nil {
		return err
	}
	if err := v.point("sign:store", func() error { return v.putSign(ctx, false) }); err != nil {
		return err
	}
	err = v.point("epoch:store", func() error {
		put := func(ifAbsent bool) error {
			return v.opt.Store.Put(ctx, v.ownerKey(), objstore.BytesBody(b), objstore.PutOptions{IfAbsent: ifAbsent})
		}
		first = first && !v.opt.Unconditional
		err := put(first)
		if first && objstore.Lacking(err) {
			err = put(false)
		}
		return err
	})
	if err != nil && !errors.Is(err, objstore.ErrExists) {
		return err
	}
	have, err := v.readOwner(ctx)
	if err != nil {
		return err
	}
	if have != want {
		return fmt.Errorf("%w: instance %s claimed it at the same time", ErrNotOwner, have.Instance)
	}
	return v.saveClaimed(v.dropSigns(ctx, state.Signs))
}

// saveClaimed records that this mount's claim has succeeded, and at which location.
func (v *Volume) saveClaimed(signs []uint64) error {
	return v.saveEpoch("epoch:claimed", source.Epoch{Claimed: true, Ours: []string{v.Identity().Nonce}, Signs: signs, Location: v.owner.location})
}

// with returns a list that also has one.
func with[T comparable](list []T, one T) []T {
	if slices.Contains(list, one) {
		return list
	}
	return append(slices.Clone(list), one)
}

func (v *Volume) readOwner(ctx context.Context) (source.Owner, error) {
	return v.readOwnerAt(ctx, v.ownerKey())
}

func (v *Volume) readOwnerAt(ctx context.Context, key string) (source.Owner, error) {
	var rec source.Owner
	if v.opt.Store == nil {
		return rec, fmt.Errorf("%w: no store is configured", ErrUnavailable)
	}
	_, b, err := objread.Small(ctx, v.opt.Store, key, source.MaxOwnerSize)
	if err != nil {
		return rec, err
	}
	if rec, err = source.ParseOwner(b); err != nil {
		return rec, fmt.Errorf("%w: %s is not a valid owner object", ErrNotOwner, key)
	}
	return rec, nil
}

// brokerName is what the broker says of itself, for people who read the owner
// object: nothing is decided by it.
func (v *Volume) brokerName() string {
	return layout.About(func(name string) ([]byte, error) { return durable.ReadFile(v.root, name, 4<<10) })
}

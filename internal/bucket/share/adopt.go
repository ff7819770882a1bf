package share

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// ErrNotAdoptable reports that an upload cannot be adopted, because it is missing, being deleted,
// marked as damaged, archived, or not the expected segment. The caller must release its reference.
var ErrNotAdoptable = errors.New("the upload in the store cannot be shared")

// Adopted describes an upload that the volume has adopted.
type Adopted struct {
	Log     objstore.Info // the segment's object, with its metadata
	Sidecar int64         // size of the sidecar object in bytes; -1 if there is none
	// Referenced is set if the upload has another reference. Once that is old enough, it has prevented the
	// upload's deletion. Until then, a missing sidecar object counts as a deletion notice.
	Referenced    bool
	EstablishedIn time.Duration // 0 if the reference is old enough
}

// PutRef writes the reference for an upload that this volume is about to make. The caller calls it
// after writing the intent that contains refID, and before uploading the objects.
func (g *Group) PutRef(ctx context.Context, s bucket.Stem, refID marker.RefID) error {
	return g.putRef(ctx, s, refID, 0)
}

func (g *Group) putRef(ctx context.Context, s bucket.Stem, refID marker.RefID, shift kafka.Shift) error {
	if shift == 0 {
		return g.put(ctx, s.Ref(refID))
	}
	body, _ := json.Marshal(controlBody{AttachedBy: g.Volume, ID: g.ID, Shift: shift}) // cannot fail
	_, err := g.Store.Put(ctx, s.Ref(refID), objstore.BytesBody(body), objstore.PutOptions{})
	return err
}

// Adopt adds this volume's reference to an existing upload. The intent that contains refID must
// already be durable, because the reference may exist whatever Adopt returns, and must be released
// if no marker uses it. After an error other than [ErrNotAdoptable], Adopt can be called again with
// the same refID.
//
// mismatch receives the response to a HEAD of the segment's object. It returns the reason why that
// is not the expected object, or "".
func (g *Group) Adopt(ctx context.Context, s bucket.Stem, refID marker.RefID, mismatch func(objstore.Info) string) (Adopted, error) {
	return g.AdoptShifted(ctx, s, refID, 0, mismatch)
}

// AdoptShifted is like [Group.Adopt], and records in the reference the shift with which the volume
// serves the segment.
func (g *Group) AdoptShifted(ctx context.Context, s bucket.Stem, refID marker.RefID, shift kafka.Shift, mismatch func(objstore.Info) string) (Adopted, error) {
	if err := g.putRef(ctx, s, refID, shift); err != nil {
		return Adopted{}, err
	}
	u, err := g.listWith(ctx, s, s.Ref(refID))
	if err != nil {
		return Adopted{}, err
	}
	if u.Has(bucket.KindDeletionNotice) {
		return Adopted{}, fmt.Errorf("%w: %s is being deleted", ErrNotAdoptable, s.Log())
	}
	if u.Has(bucket.KindBad) {
		return Adopted{}, fmt.Errorf("%w: %s is marked as damaged", ErrNotAdoptable, s.Log())
	}
	info, err := g.Store.Head(ctx, s.Log()) // must follow the listing; see the package comment
	if errors.Is(err, objstore.ErrNotFound) {
		return Adopted{}, fmt.Errorf("%w: %w", ErrNotAdoptable, err)
	}
	if err != nil {
		return Adopted{}, err
	}
	if wrong := mismatch(info); wrong != "" {
		return Adopted{}, fmt.Errorf("%w: %s %s", ErrNotAdoptable, s.Log(), wrong)
	}
	if info.Archived {
		return Adopted{}, fmt.Errorf("%w: %s is in an archive storage class", ErrNotAdoptable, s.Log())
	}
	adopted := Adopted{Log: info, Sidecar: sidecarSize(u)}
	adopted.EstablishedIn, adopted.Referenced = g.untilEstablished(u, s.Ref(refID), info.Modified)
	return adopted, nil
}

// untilEstablished returns how long it takes until every deleter has seen a reference other than own, or
// false if there is none. A new one may belong to a volume that is just as late, unless no deletion
// can be that far yet.
func (g *Group) untilEstablished(u bucket.ListedUpload, own string, uploaded time.Time) (time.Duration, bool) {
	now := u.Objects[slices.IndexFunc(u.Objects, func(o bucket.ListedObject) bool { return o.Key == own })].Modified

	var waits []time.Duration
	for _, o := range u.All(bucket.KindRef) {
		age := now.Sub(o.Modified)
		switch {
		case o.Key == own:
		case age > 2*g.wait(), o.Modified.Sub(uploaded) < g.wait():
			return 0, true
		default:
			waits = append(waits, 2*g.wait()-age+time.Second) // a store's times may have whole seconds
		}
	}
	if len(waits) == 0 {
		return 0, false
	}
	return slices.Min(waits), true
}

// listWith lists an upload's objects, and retries until the listing includes ref, which the caller
// has written.
func (g *Group) listWith(ctx context.Context, s bucket.Stem, ref string) (bucket.ListedUpload, error) {
	begun := g.time()
	for n := 0; ; n++ {
		c, err := g.list(ctx, string(s)+".")
		if err != nil {
			return bucket.ListedUpload{}, err
		}
		if u := c.of(s); hasKey(u, ref) {
			return u, nil
		}
		if g.time().Sub(begun) >= g.wait() {
			return bucket.ListedUpload{}, fmt.Errorf("%w: it does not include %s, which was written %v ago", objstore.ErrListing, ref, g.time().Sub(begun).Round(time.Second))
		}
		if !clock.Sleep(ctx, clock.Backoff(time.Second, 30*time.Second, n)) {
			return bucket.ListedUpload{}, context.Cause(ctx)
		}
	}
}

// NotAdoptableError is the error from adopting several uploads. It contains the reason for each
// upload that cannot be adopted or read, and is never empty.
type NotAdoptableError map[marker.UploadID]error

func (u NotAdoptableError) Error() string { return u.first().Error() }

func (u NotAdoptableError) Unwrap() error { return errors.Join(ErrNotAdoptable, u.first()) }

// first returns the reason that the message shows.
func (u NotAdoptableError) first() error { return u[slices.Min(slices.Collect(maps.Keys(u)))] }

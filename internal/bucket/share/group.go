package share

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// These are the defaults for the fields of [Group].
const (
	DefaultWait     = 10 * time.Minute
	DefaultClaimTTL = 5 * time.Minute
)

// Group is a volume's handle on its sharing group. Its methods may be called concurrently. The
// exported fields must not change once the group is in use.
type Group struct {
	Store *bucket.Bucket
	// Volume is the volume's key prefix, without a trailing slash. It is written into references,
	// for operators and for `tierfs gc`.
	Volume string
	// ID is the volume's id, which is written into references together with Volume. A fork changes
	// it before the volume has written anything.
	ID string
	// Wait is how long a deletion waits before each of its later steps. The protocol assumes that
	// no LIST or HEAD response is staler than that. Zero means DefaultWait.
	Wait time.Duration
	// ClaimTTL is how long other volumes respect an upload claim. It must not exceed Wait. Zero
	// means DefaultClaimTTL.
	ClaimTTL time.Duration
	// NoClaims is set if the store has no conditional writes. Volumes that upload at the same time
	// then store several copies.
	NoClaims bool
	// Clock tells the age of claims and members. If it is nil, each such check asks the store.
	Clock *clock.Clock

	mu     sync.Mutex // guards the fields below
	claims map[bucket.Folder]ownClaim
	dir    string   // the group of the last announcement
	others []string // see Others
	// aloneSince is the time since which this process has found no other member in the group. It is
	// zero if there is another member, and before the first check.
	aloneSince time.Time

	// These hooks are nil except in tests.
	now   func() time.Time
	newID func() uint64
}

func (g *Group) wait() time.Duration     { return cmp.Or(g.Wait, DefaultWait) }
func (g *Group) claimTTL() time.Duration { return cmp.Or(g.ClaimTTL, DefaultClaimTTL) }

func (g *Group) time() time.Time {
	if g.now != nil {
		return g.now()
	}
	return time.Now()
}

func (g *Group) random() uint64 {
	if g.newID != nil {
		return g.newID()
	}
	return uint64(marker.NewUploadID())
}

// MaxControlSize is an upper bound on the size of a reference, claim or deletion notice, in bytes.
// A larger object is not read.
const MaxControlSize = 4 << 10

// controlBody is the content of references, claims and deletion notices.
type controlBody struct {
	Volume string `json:"volume,omitempty"`
	// ID is the volume's id, which is needed because a new disk can reuse the name. It is empty if
	// the writer did not record it.
	ID string `json:"id,omitempty"`
	// Nonce makes the content of each claim unique, because a conditional PUT succeeds if the
	// existing object has the same bytes.
	Nonce string `json:"nonce,omitempty"`
	// The reference of an attached segment has a Shift, and AttachedBy instead of Volume. A version
	// of tierfs that ignores Shift thus never takes the object for one of the volume's own segments.
	AttachedBy string      `json:"attached_by,omitempty"`
	Shift      kafka.Shift `json:"shift,omitempty"`
}

// put writes a small object that names this volume as its author.
func (g *Group) put(ctx context.Context, key string) error {
	_, err := g.Store.Put(ctx, key, g.body(""), objstore.PutOptions{})
	return err
}

func (g *Group) body(nonce string) objstore.Body {
	// marshaling strings cannot fail
	b, _ := json.Marshal(controlBody{Volume: g.Volume, ID: g.ID, Nonce: nonce})
	return objstore.BytesBody(b)
}

// storeTime is [clock.Clock.StoreTime]. It may write a small object under prefix.
func (g *Group) storeTime(ctx context.Context, prefix string) (now, first time.Time, err error) {
	return g.Clock.StoreTime(func() (time.Time, error) { return objstore.Clock(ctx, g.Store, prefix) })
}

func nonce() string { return rand.Text() }

// Ping acquires and releases the group's lock, for the liveness probe.
func (g *Group) Ping() { linux.PingLocks(&g.mu) }

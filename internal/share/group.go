package share

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"time"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Defaults of [Group].
const (
	DefaultWait     = 10 * time.Minute
	DefaultClaimTTL = 5 * time.Minute
)

// Group is what a volume needs to share objects with others. Its methods may be called in parallel. The exported fields do not change.
type Group struct {
	Store objstore.Store
	// Volume is written into refs, for people and for `tierfs gc`: what the volume's own keys begin with, without a slash at the end.
	Volume string
	// ID is the volume's id, which is written into references beside Volume. A fork changes it,
	// before the volume has written anything.
	ID string
	// Wait is how long a deletion waits before each of its later steps. Listings and HEADs must not be older than that. 0: DefaultWait.
	Wait time.Duration
	// ClaimTTL is how long others leave an upload to who has claimed it. 0: DefaultClaimTTL. It must not be longer than Wait.
	ClaimTTL time.Duration
	// NoClaims: the store has no conditional writes. Volumes that upload at the same time then store several copies.
	NoClaims bool

	mu     sync.Mutex // guards what follows
	clock  clock
	claims map[Folder]ownClaim
	others []string // see Others
	// aloneSince is when this process found nobody else in the group. Zero: there is somebody, or nobody has looked.
	aloneSince time.Time

	// Set by tests, nil otherwise.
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

// MaxControlSize is more than any ref, claim or mark of deletion has, in bytes. A larger one is not read.
const MaxControlSize = 4 << 10

// controlBody is the body of refs, claims and marks of deletion.
type controlBody struct {
	Volume string `json:"volume"`
	// ID is the volume's id. The released versions wrote only the name, which a new disk can reuse.
	ID string `json:"id,omitempty"`
	// Nonce makes a claim differ from all others: where the same bytes are, a put if absent succeeds.
	Nonce string `json:"nonce,omitempty"`
}

// put writes a small object that says who has put it.
func (g *Group) put(ctx context.Context, key string) error {
	return g.Store.Put(ctx, key, g.body(""), objstore.PutOptions{})
}

func (g *Group) body(nonce string) objstore.Body {
	b, _ := json.Marshal(controlBody{Volume: g.Volume, ID: g.ID, Nonce: nonce}) // strings always can be
	return objstore.BytesBody(b)
}

// clock is the store's, as it was once, and our own at that time.
type clock struct {
	store, own time.Time
	begun      time.Time // by the store's clock, when this process asked for it first
}

// clockSyncInterval is how long the store's clock is believed to go as ours does.
const clockSyncInterval = time.Hour

// storeTime is the time by the store's clock. prefix is where a small object may be put.
func (g *Group) storeTime(ctx context.Context, prefix string) (time.Time, error) {
	g.mu.Lock()
	c := g.clock
	g.mu.Unlock()
	now := g.time()
	if c.store.IsZero() || now.Sub(c.own) > clockSyncInterval {
		at, err := objstore.Clock(ctx, g.Store, prefix)
		if err != nil {
			return at, err
		}
		c = clock{at, now, c.begun}
		if c.begun.IsZero() {
			c.begun = at
		}
		g.setClock(c)
	}
	return c.store.Add(now.Sub(c.own)), nil
}

func (g *Group) setClock(c clock) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clock = c
}

func nonce() string { return rand.Text() }

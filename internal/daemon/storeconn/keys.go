package storeconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
)

// newRing returns the keyring of the settings' prefix in store.
func newRing(c *config.Config, store objstore.Store, log *slog.Logger) *keystore.Ring {
	o := keystore.Options{Store: store, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c), Settings: keystore.Settings(c.Encryption), Log: log}
	if c.Store.Share == "off" {
		o.SharePrefix = o.Prefix
	}
	return keystore.New(o)
}

// commandReadAhead is the size in bytes of a command's [readahead.Budget]: eight of the largest
// pieces of a tail.
const commandReadAhead = 128 << 20

// ForCommand decorates the result of [Open] for a command without a mount: calls fail soon during an
// outage, and the bucket has its keys. The caller must close the ring, which never writes by
// itself. root is the descriptor of a volume's backing directory, or [NoVolume].
//
// An identity that cannot be read is an error. A wrong one fails only the reads that need a key.
func ForCommand(ctx context.Context, c *config.Config, bare objstore.Store, root int) (*bucket.Bucket, *keystore.Ring, error) {
	store := FailFast(bare, nil, nil)
	ring := newRing(c, store, nil)
	var err error
	if root != NoVolume {
		_ = ring.ReadCopy(ctx, root) // the command itself reports a damaged .tierfs
	}
	if keystore.Settings(c.Encryption).HasIdentity() {
		if err = ring.Refresh(ctx); err != nil {
			err = fmt.Errorf("%s: %w", URL(c), err)
		} else {
			err = ring.AwaitIdentity(ctx) // the refresh has read it
		}
	}
	if err != nil {
		return nil, nil, errors.Join(err, ring.Close())
	}
	budget := &readahead.Budget{}
	budget.SetSize(commandReadAhead)
	return bucket.New(ring.Guard(store), ring).WithReadAhead(budget), ring, nil
}

// ForRecovery returns the mount's store as a recovery command with the settings c would see it: its
// keys come from the identity and the store alone. The caller must close the ring.
func (a *Conn) ForRecovery(c *config.Config) (*bucket.Bucket, *keystore.Ring) {
	ring := newRing(c, a.unobserved, nil)
	return bucket.New(a.unobserved, ring), ring
}

// Unobserved returns a store like [Conn.Checks] for optional work. Its failures do not count as an
// outage.
func (a *Conn) Unobserved() *bucket.Bucket { return a.withKeys(a.unobserved) }

// withKeys returns a bucket with the mount's keys, which refuses plain objects while the volume
// must encrypt.
func (a *Conn) withKeys(s objstore.Store) *bucket.Bucket {
	return bucket.New(a.Keys.Guard(s), a.Keys)
}

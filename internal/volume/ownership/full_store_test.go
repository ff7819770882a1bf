//go:build system

package ownership

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// In a full store only the original may delete without a claim, and only until another mount claims.
func TestDeletionWithoutClaim(t *testing.T) {
	for _, mount := range []string{"original", "on another machine", "displaced"} {
		t.Run(mount, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				store := sim.New(sim.Options{})
				previous := newManager(t, store)
				must(t, previous.Check(ctx))
				full := func(_ context.Context, op, _ string) error {
					if op == "put" {
						return objstore.ErrFull
					}
					return nil
				}
				store.SetHook(full)
				time.Sleep(time.Hour)

				m, err := Open(previous.opt)
				must(t, err)
				switch mount {
				case "on another machine":
					m.state.host.machine += "2"
					must(t, store.Delete(ctx, m.HeartbeatKey(previous.snapshot().Epoch))) // it then passes for moved
				case "displaced":
					must(t, m.CheckDeletion(ctx))
					owner, err := m.readOwner(ctx, m.OwnerKey())
					must(t, err)
					owner.Epoch++
					owner.Nonce = "of a copy"
					body, err := json.Marshal(owner)
					store.SetHook(nil)
					must(t, errors.Join(err, m.putOwner(ctx, body, false)))
					store.SetHook(full)
				}

				err = m.CheckDeletion(ctx)
				if want := mount == "original"; (err == nil) != want || m.MayDelete() != want {
					t.Errorf("got %v, and MayDelete is %v", err, m.MayDelete())
				}
				if m.Check(ctx) == nil || m.Err() == nil {
					t.Error("the mount may upload and evict without a claim")
				}
			})
		})
	}
}

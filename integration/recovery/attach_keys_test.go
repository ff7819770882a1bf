//go:build nightly

package recovery

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestAttachKeepsTheKeysOfTheSource attaches an encrypted topic to a cluster with other store keys,
// and reads it from that cluster's store.
func TestAttachKeepsTheKeysOfTheSource(t *testing.T) {
	t.Parallel()
	identity := fixture.NewIdentity(t).File
	start := func(t *testing.T, store rig.Store, name string) *fixture.Site {
		store.Identity = identity
		o := fixture.BackupOptions(store, name)
		o.Store.Settings = fixture.WithEncoding(store.Settings, fixture.Encoding{Compress: true, Identity: identity})
		return fixture.StartSite(t, o, name)
	}
	source := fixture.FSStore(t)
	var orders *ledger.Ledger
	if !t.Run("production", func(t *testing.T) {
		s := start(t, source, "production")
		orders = s.Create("orders", 1, 0)
		s.Write("orders", orders, true, 2400)
		s.Evict()
		s.BackedUp("orders", orders)
		s.Must(s.Kill())
	}) {
		return
	}

	s := start(t, fixture.FSStore(t), "staging")
	t.Log(s.Tierfs(s.AttachArgs(source, "production", "--encryption-identity-file", identity, s.View())...))
	orders = s.Attached("orders", orders, 0)
	s.Evict()
	s.Tierfs("cache", "drop", s.View())
	s.Matches("orders", orders)
	s.Tierfs("check", "--deep", s.View())
	if keys := s.Objects("/_keys/"); len(keys) != 1 {
		t.Errorf("the target has the keys %v", keys)
	}
}

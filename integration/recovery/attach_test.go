//go:build nightly

package recovery

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestAttachClone gives a staging cluster a topic of a running cluster as of a time. Nothing that
// staging does may affect production.
func TestAttachClone(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 2)
	store := fixture.FSStore(t)
	production := fixture.StartSite(t, fixture.BackupOptions(store, "production"), "production")
	orders := production.Create("orders", 2, 0)
	production.Write("orders", orders, false, 3600)
	orders.Require()
	ends := production.Offsets("orders", orders).End
	then, until := orders.Fork(ends), time.Now()
	production.Evict() // takes longer than the resolution of timestamps
	production.Write("orders", orders, false, 1800)
	production.Evict()
	production.BackedUp("orders", orders)
	objects := production.Objects("/_shared/")

	o := fixture.BackupOptions(store, "staging")
	o.Settings += "keep_deleted = \"0 s\"\n"
	staging := fixture.StartSite(t, o, "staging")
	t.Log(staging.Tierfs(staging.AttachArgs(store, "production", "--rename", "orders=copy", "--until", until.Format(time.RFC3339Nano), staging.View())...))
	if got := staging.Offsets("copy", then).End; !maps.Equal(got, ends) {
		t.Errorf("the clone ends at %v; want %v", got, ends)
	}
	clone := staging.Attached("copy", then, 0)
	if staging.ColdReads() == 0 {
		t.Error("staging has read none of production's objects")
	}
	staging.Write("copy", clone, false, 1800)
	staging.Evict()
	staging.Matches("copy", clone)
	staging.DeleteTopic("copy")
	staging.Eventually("staging has released its objects", func() (bool, error) {
		return len(staging.Referenced().Live) == 0, nil
	})

	production.Tierfs("cache", "drop", production.View())
	production.Matches("orders", orders)
	production.Tierfs("check", "--deep", production.View())
	now := production.Objects("/_shared/")
	for key, size := range objects {
		if strings.HasSuffix(key, ".log") && now[key] != size {
			t.Errorf("%s has %d bytes instead of %d", key, now[key], size)
		}
	}
}

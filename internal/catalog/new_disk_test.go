package catalog

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A broker returns with an empty disk while the last heartbeat of its dead mount is recent.
func TestNewDiskIsNoTwin(t *testing.T) {
	type replica = catalogtest.Replica
	for name, tc := range map[string]struct {
		change   func(old, fresh *replica)
		conflict bool
	}{
		"a new disk":                 {func(_, _ *replica) {}, false},
		"the old mount writes again": {func(old, _ *replica) { old.PutManifests() }, true},
		"a copy of the disk":         {func(old, fresh *replica) { fresh.Files = old.Files }, true},
		"no directory id": {func(_, fresh *replica) {
			fresh.Owner.Broker = ""
			fresh.Files[bucket.MetaFile] = []byte("cluster.id=C\nnode.id=2")
			fresh.Claim(0)
		}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := catalogtest.New(t)
			v, old := b.Replica("v", 1, dead), b.Replica("old", 2, 0)
			for _, r := range []*replica{v, old} {
				r.Log("t-0").Upload(0, 10)
				r.PutManifests()
			}
			time.Sleep(time.Minute)
			fresh := b.Replica("fresh", 2, 0)
			time.Sleep(time.Minute)
			tc.change(old, fresh)
			fresh.Log("t-0", epoch{0, 0}, epoch{1, 10}).Upload(0, 10, 20)
			fresh.PutManifests()
			got := summarize(read(t, b).Logs[0])
			if !strings.HasPrefix(got, "start 0: 0-9 10-19@1") || strings.Contains(got, "conflict") != tc.conflict {
				t.Errorf("%s: got %s", name, got)
			}
		})
	}
}

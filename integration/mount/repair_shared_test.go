//go:build ci

package mount

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// uploadedReplicas mounts three replicas that have uploaded or adopted all sealed segments. They
// still have those of the topic "orders" locally, and have evicted those of the other topics.
func uploadedReplicas(t *testing.T, topics ...string) (all []*fixture.Plain) {
	t.Helper()
	store := rig.FS(t.TempDir())
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=replicas")
	for range 3 {
		p := fixture.NewPlain(t, store, "", topics...)
		p.Mount()
		p.Evict()
		_, err := p.Daemon.Do(p.Ctx, "rehydrate", "--topic", "orders", p.BackingDir)
		p.Must(err)
		all = append(all, p)
	}
	return all
}

// TestFlippedBitInSharedObject checks that a repair on one of three replicas marks the damaged
// upload. No replica evicts against it, and all read the segment from a new copy after its
// eviction.
func TestFlippedBitInSharedObject(t *testing.T) {
	t.Run("with evicted segments", func(t *testing.T) { repairsFlippedBit(t, uploadedReplicas(t, "orders", "cold"), 0) })
	// The repair then leaves the disk to the broker, so the finding remains until the next mount.
	t.Run("nothing evicted", func(t *testing.T) { repairsFlippedBit(t, uploadedReplicas(t, "orders"), 1) })
}

func repairsFlippedBit(t *testing.T, all []*fixture.Plain, exitStatus int) {
	p := all[1]
	damaged := objectFile(p, "orders-0", ".log")
	object(".log", flipped)(p, "orders-0")
	if found := p.Check("--deep"); len(found) != 1 || !strings.Contains(found[0], "does not match the checksum") {
		t.Fatalf("findings: %q", found)
	}
	mark := strings.TrimSuffix(damaged, ".log") + ".bad"
	if _, err := os.Stat(mark); err == nil {
		t.Error("a check without --repair wrote to the store")
	}
	p.Stop()
	r, err := p.Daemon.Run(p.Ctx, "check", "--deep", "--repair", "--config", p.Daemon.Config(), p.BackingDir)
	if err != nil || r.Code != exitStatus || !strings.Contains(r.Stdout, "repaired: ") {
		t.Fatalf("%+v, %v", r, err)
	}
	_, err = os.Stat(mark)
	p.Must(err)
	if found := all[0].Check(); len(found) == 0 || !strings.Contains(found[0], "marked as damaged") {
		t.Errorf("findings of another replica: %q", found)
	}
	p.Mount()
	for _, p := range all {
		p.Evict()
		_, err := os.Stat(p.Path("orders-0" + remote))
		p.Must(err)
	}
	for _, p := range all {
		p.VerifyAll()
		if found := p.Check("--deep"); len(found) > 0 {
			t.Errorf("findings: %q", found)
		}
	}
	copies, err := p.Store.Objects("orders-0/"+filepath.Base(filepath.Dir(damaged)), ".log")
	p.Must(err)
	if len(copies) != 2 {
		t.Errorf("the damaged upload and one new copy are expected: %q", slices.Sorted(maps.Keys(copies)))
	}
}

//go:build system

package crash

import (
	"fmt"
	"os"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// format writes meta.properties into the backing directory.
func (v *volume) format(cluster string, node int) {
	v.must(os.WriteFile(v.backingPath("meta.properties"), fmt.Appendf(nil, "cluster.id=%s\nnode.id=%d\n", cluster, node), 0o644))
}

// together are two volumes with the same segments, on one store.
type together struct{ victim, survivor *volume }

// useStore changes the volume's store, and sets store.share.
func (v *volume) useStore(store rig.Store, share string) {
	text, err := os.ReadFile(v.daemon.Config())
	v.must(err)
	settings := strings.ReplaceAll(string(text), v.store.Root, store.Root)
	settings = strings.Replace(settings, "[store]\n", "[store]\nshare = \""+share+"\"\n", 1)
	v.must(os.WriteFile(v.daemon.Config(), []byte(settings), 0o600))
	v.store = store
}

// kill runs an operation until the first volume dies, and mounts that volume again.
func (a together) kill(at point, run func() error) {
	v := a.victim
	v.t.Helper()
	v.death = v.crashing()
	process, from := v.daemon.Process(), v.daemon.Log().Len()
	v.order(at.order(crash))
	ended := make(chan error, 1)
	go func() { ended <- run() }()
	v.must(v.died(process, from, at.name()))
	if err := <-ended; err != nil && !v.explainedByDeath(err) {
		v.t.Fatal(err)
	}
	v.must(v.restart())
}

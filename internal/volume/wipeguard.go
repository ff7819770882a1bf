package volume

import (
	"path"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/alert"
)

// restoreWipeGuard recreates the wipe guard, the file that keeps a broker from starting without
// tierfs, in the directory that the broker wipes and recreates at startup. It is called for each
// new file, and acts when the broker creates the file that shows that it is serving.
func (ns *Namespace) restoreWipeGuard(d Dir, name string) {
	broker := ns.table.Broker()
	if broker == nil || broker.WipedDir() == "" {
		return
	}
	if name != path.Base(broker.ServingFile()) {
		return
	}
	if at, err := ns.disk.PathOf(d.FD); err != nil || at != broker.WipedDir() {
		return
	}
	if err := backing.CreateWipeGuard(d.FD); err != nil {
		ns.log.Warn("the broker could start while tierfs is not mounted and lose the evicted segments; make the broker's unit require the mount", "err", err, alert.Event())
	}
}

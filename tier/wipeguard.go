package tier

import (
	"path"

	"github.com/tierfs/tierfs/internal/source"
)

// restoreWipeGuard puts the file that keeps a broker from starting without tierfs back into the directory that the broker has just made anew: it does so
// when the broker makes the file there which says that it serves. Volumes that the first release takes have no such file: it could not remove
// the directory for the broker.
func (v *Volume) restoreWipeGuard(d Dir, name string) {
	broker := v.Broker()
	if broker == nil || broker.WipedDir() == "" || name != path.Base(broker.ServingFile()) || v.format.load() == source.BaseFormat {
		return
	}
	if at, err := v.pathOf(d.FD); err != nil || at != broker.WipedDir() {
		return
	}
	if err := source.CreateWipeGuard(d.FD); err != nil {
		v.log.Warn("the broker could start while tierfs is not mounted and lose the evicted segments; make the broker's unit require the mount", "err", err)
	}
}

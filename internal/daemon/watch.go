package daemon

import (
	"context"
	"sync"

	"github.com/tierfs/tierfs/internal/daemon/process"
)

// watch monitors the resources that other processes can remove or replace: the control socket, the
// cache directory, and the files that the settings name. It also reports idle topic rules. The
// returned function stops the monitoring and waits for it to end.
func (d *daemon) watch() (stop func()) {
	cacheDir := &cacheDirWatcher{cfg: d.cfg, root: d.dir.FD, dir: d.cache.Dir(), keeper: d.keeper, log: d.log}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { d.conn.WatchFiles(ctx, d.settings.current, &d.settings.reloading) })
	running.Go(func() { d.api.reloader.watchSettings(ctx) })
	running.Go(func() { d.topics.watchIdle(ctx) })
	running.Go(func() { cacheDir.run(ctx, cacheCheckInterval) })
	running.Go(func() { d.admin.KeepSocket(ctx, func(fd int) error { return d.keeper.Put(process.KeptControl, fd) }) })
	return func() {
		cancel()
		running.Wait()
	}
}

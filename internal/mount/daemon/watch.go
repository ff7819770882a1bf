package daemon

import (
	"context"
	"sync"
)

// watch monitors the resources that other processes can remove or replace: the control socket, the
// cache directory, and the files that the settings name. It also reports idle topic rules. The
// returned function stops the monitoring and waits for it to end.
func (d *daemon) watch() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { d.conn.WatchFiles(ctx, d.settings, &d.reloading) })
	running.Go(func() { d.watchSettings(ctx) })
	running.Go(func() { d.watchIdleRules(ctx) })
	running.Go(func() { d.watchCacheDir(ctx, cacheCheckInterval) })
	running.Go(func() { d.admin.KeepSocket(ctx, func(fd int) error { return d.keeper.Put(keptControl, fd) }) })
	return func() {
		cancel()
		running.Wait()
	}
}

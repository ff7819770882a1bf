package daemon

import (
	"context"
	"sync"
)

// watch keeps up what others may take away from a daemon: its control socket, the cache's directory, and the files that the settings name. It also
// reports idle topic rules. The returned function ends that, and waits.
func (d *daemon) watch() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { d.access.WatchFiles(ctx, d.settings, &d.reloading) })
	running.Go(func() { d.watchIdleRules(ctx) })
	running.Go(func() { d.keepCacheDir(ctx, cachePace) })
	running.Go(func() { d.admin.KeepSocket(ctx, func(fd int) error { return d.keep.Put(keptControl, fd) }) })
	return func() {
		cancel()
		running.Wait()
	}
}

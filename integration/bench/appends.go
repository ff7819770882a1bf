package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// removeAndSync removes the written file and waits until the underlying disk is idle.
func removeAndSync(path, disk string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	dir, err := os.Open(disk)
	if err != nil {
		return err
	}
	return joined(unix.Syncfs(int(dir.Fd())), dir.Close())
}

// appendMount mounts a directory with one partition. The caller must close a non-nil daemon, even
// after an error.
func (b bench) appendMount(ctx context.Context, root, writes string) (*daemon.Daemon, error) {
	backingDir := filepath.Join(root, "data")
	if err := os.MkdirAll(filepath.Join(backingDir, "append-0"), 0o755); err != nil {
		return nil, err
	}
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	d, err := daemon.New(daemon.Options{
		Binary: b.binary, Dir: filepath.Join(root, "tierfs"), BackingDir: backingDir, Mount: writesSetting(writes), Settings: rig.FS(bucket).Settings,
	})
	if err != nil {
		return nil, err
	}
	if err := d.Start(ctx); err != nil {
		return d, err
	}
	return d, writesAs(ctx, d, writes)
}

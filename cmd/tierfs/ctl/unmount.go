package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/bucketfs"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/metrics/status"
)

// errLastKey is the refusal to stop a daemon whose encryption key cannot be loaded again.
var errLastKey = errors.New("the daemon may have the last copy of the encryption key")

// Unmounted is the result of [Unmount].
type Unmounted struct {
	Point string
	Dead  bool // the mount's processes had been killed
	// Evicted counts the evicted segments, which keep the broker from using BackingDir. Both are
	// known only if a daemon has served the mount.
	Evicted    int64
	BackingDir string
	// Incomplete is set if tiering was off for the whole volume, and either the store still has the
	// volume or the directory is not a plain one.
	Incomplete error
}

// Unmount removes a broker's mount, a dead mount or a read-only mount. Without force, it refuses to
// discard an encryption key.
func Unmount(ctx context.Context, runDir, point string, force bool) (Unmounted, error) {
	m, ok, _ := mountinfo.At(point)      // stopDaemon reports an error
	if ok && m.Type == bucketfs.FSType { // a read-only mount has no control socket
		if err := bucketfs.Unmount(m.Point); err != nil {
			return Unmounted{}, fmt.Errorf("%w; `fuser -vm %s` lists the processes that use the mount", err, m.Point)
		}
		return Unmounted{Point: m.Point}, nil
	}
	s, result, failed := stopDaemon(ctx, runDir, point, force)
	switch {
	case failed == nil:
		if result.Leaving {
			return Unmounted{Point: s.Mountpoint, Incomplete: checkLeft(s, result)}, nil
		}
		return Unmounted{Point: s.Mountpoint, Evicted: s.Segments["remote"], BackingDir: s.Source}, nil
	case errors.Is(failed, admin.ErrBusy), errors.Is(failed, errLastKey):
		return Unmounted{}, failed
	}
	if removed, err := mountinfo.Remove(point); !removed {
		return Unmounted{}, errors.Join(failed, err)
	}
	u := Unmounted{Point: point, Dead: true}
	if _, err := os.Lstat(filepath.Join(point, backing.StateDir, backing.TieringOffFile)); err == nil {
		u.Incomplete = fmt.Errorf("%s: tiering is off for all topics, but the mount was dead; mount and unmount again", point)
	}
	return u, nil
}

// checkLeft returns [Unmounted.Incomplete] after the daemon has exited.
func checkLeft(s status.Status, result admin.UnmountResult) error {
	state, err := os.Lstat(filepath.Join(s.Source, backing.StateDir))
	locked := err == nil && state.IsDir() // a hand-back removes or packs the directory
	switch {
	case locked:
		return fmt.Errorf("%s stays locked, so do not start the broker: %s", s.Source,
			cmp.Or(result.Failure, "the daemon's log has the cause; fix it, and mount and unmount again"))
	case result.Failure != "":
		return fmt.Errorf("%s: the broker can run without tierfs; %s", s.Source, result.Failure)
	}
	return nil
}

// stopDaemon asks a daemon to unmount, and returns its last status.
func stopDaemon(ctx context.Context, runDir, point string, force bool) (s status.Status, result admin.UnmountResult, err error) {
	c, err := Connect(runDir, point)
	if err != nil {
		return s, result, err
	}
	s, err = c.Status(ctx, false)
	if err != nil {
		return s, result, err
	}
	identityLost := slices.ContainsFunc(s.Problems, func(p status.Problem) bool { return p.Code == "identity-lost" })
	if identityLost && !force {
		return s, result, fmt.Errorf("%s: %w; put the identity back and run `tierfs reload`, or run `tierfs keys rescue`; "+
			"--force unmounts and discards the key; see docs/reference/problems.md#identity-lost", s.Mountpoint, errLastKey)
	}
	result, err = c.Unmount(ctx)
	if err != nil {
		m, _, findErr := mountinfo.Find(".")
		if errors.Is(err, admin.ErrBusy) && findErr == nil && m.Point == s.Mountpoint {
			return s, result, fmt.Errorf("%s: %w: your current directory is inside the mount; cd out of it first", s.Mountpoint, admin.ErrBusy)
		}
		return s, result, err
	}
	return s, result, nil
}

// UnmountAt asks the daemon to unmount. It calls umount2 directly if the daemon does not respond,
// or if lazy or force is set.
func UnmountAt(runDir, point string, lazy, force bool) error {
	how := unix.UMOUNT_NOFOLLOW
	if lazy {
		how |= unix.MNT_DETACH
	}
	if force {
		how |= unix.MNT_FORCE
	}
	if !lazy && !force {
		client, _, err := admin.Connect(runDir, point)
		if err != nil {
			return err
		}
		if _, err := client.Status(context.Background(), false); err == nil {
			_, err = client.Unmount(context.Background()) // umount(8) reports only whether the mount is gone
			return err
		}
	}
	if err := unix.Unmount(point, how); err != nil {
		return fmt.Errorf("unmount %s: %w", point, err)
	}
	return nil
}

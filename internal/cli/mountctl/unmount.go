package mountctl

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/mountinfo"
)

// ErrLastKey is the refusal to stop a daemon whose encryption key cannot be loaded again.
var ErrLastKey = errors.New("the daemon may have the last copy of the encryption key")

// Unmount asks a daemon to unmount, and returns its last status. Without force, it refuses to
// discard an encryption key.
func Unmount(ctx context.Context, c *admin.Client, force bool) (admin.Status, error) {
	s, err := c.Status(ctx, false)
	if err != nil {
		return s, err
	}
	identityLost := slices.ContainsFunc(s.Problems, func(p admin.Problem) bool { return p.Code == "identity-lost" })
	if identityLost && !force {
		return s, fmt.Errorf("%s: %w; put the identity back and run `tierfs reload`, or run `tierfs keys rescue`; "+
			"--force unmounts and discards the key; see docs/trouble.md#identity-lost", s.Mountpoint, ErrLastKey)
	}
	if err := c.Unmount(ctx); err != nil {
		if m, _, findErr := mountinfo.Find("."); errors.Is(err, admin.ErrBusy) && findErr == nil && m.Point == s.Mountpoint {
			return s, fmt.Errorf("%s: %w: your current directory is inside the mount; cd out of it first", s.Mountpoint, admin.ErrBusy)
		}
		return s, err
	}
	return s, nil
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
			return client.Unmount(context.Background())
		}
	}
	if err := unix.Unmount(point, how); err != nil {
		return fmt.Errorf("unmount %s: %w", point, err)
	}
	return nil
}

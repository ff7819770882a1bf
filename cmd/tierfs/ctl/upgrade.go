package ctl

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/metrics/status"
)

// takeoverTimeout is how long a new binary may take to start serving. Opening a large volume takes
// seconds.
const takeoverTimeout = 2 * time.Minute

// Upgraded is the result of an upgrade.
type Upgraded struct {
	Before, After status.Status
	Took          time.Duration
	Skipped       bool // the mount runs a binary from another path; only Before is set
}

// Upgrade switches a mount to the binary of this process, and waits until that has taken over.
func Upgrade(ctx context.Context, c *admin.Client, skipKeyCheck bool) (Upgraded, error) {
	binary, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return Upgraded{}, err
	}
	return upgradeTo(ctx, c, binary, skipKeyCheck)
}

// Restart replaces a mount's daemon with a new one of the same binary, even if a package has
// replaced that file since.
func Restart(ctx context.Context, c *admin.Client) (Upgraded, error) {
	u, err := takeOver(ctx, c, admin.UpgradeRequest{Binary: "/proc/self/exe"}) // the daemon opens the path
	if err != nil {
		return Upgraded{}, err
	}

	for _, a := range u.After.Alerts {
		if a.Condition == process.ReloadCondition {
			return Upgraded{}, fmt.Errorf("%s; see the mount's log", a.Message)
		}
	}
	return u, nil
}

func upgradeTo(ctx context.Context, c *admin.Client, binary string, skipKeyCheck bool) (Upgraded, error) {
	request := admin.UpgradeRequest{Binary: binary}
	if skipKeyCheck {
		request.Binary = process.WithoutKeyCheck(binary)
	}
	u, err := takeOver(ctx, c, request)
	if err == nil && u.After.Binary != binary {
		return Upgraded{}, fmt.Errorf("%s: %s did not take the mount over, and %s continues to serve it; see the mount's log",
			u.After.Mountpoint, binary, u.After.Binary)
	}
	return u, err
}

// takeOver sends the request, and waits until a new daemon serves the mount.
func takeOver(ctx context.Context, c *admin.Client, request admin.UpgradeRequest) (Upgraded, error) {
	before, err := c.Status(ctx, false)
	if err != nil {
		return Upgraded{}, err
	}
	began := time.Now()
	if err := c.Upgrade(ctx, request); err != nil {
		return Upgraded{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	for {
		after, err := c.Status(ctx, false)
		switch {
		case ctx.Err() != nil:
			return Upgraded{}, fmt.Errorf("%s: the daemon does not respond after the upgrade: %w; see its log", before.Mountpoint, context.Cause(ctx))
		case err != nil || after.Takeovers == before.Takeovers:
			time.Sleep(5 * time.Millisecond) // the exec closes connections to the old binary
			continue
		}
		return Upgraded{Before: before, After: after, Took: time.Since(began)}, nil
	}
}

// deletedSuffix is appended by the kernel to the path of a program whose file was replaced or
// removed.
const deletedSuffix = " (deleted)"

// UpgradeAll upgrades every mount on this host whose daemon was started from the path of this
// binary. Daemons from other paths belong to other installations, and are skipped. It passes each
// mount's result or error to report, and continues after a failure.
func UpgradeAll(ctx context.Context, runDir string, report func(point string, result Upgraded, err error)) error {
	binary, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}
	seen := make(map[string]bool) // bind mounts have the same source
	for _, m := range mounts {
		if m.Type != mountinfo.FSType || seen[m.Source] {
			continue
		}
		seen[m.Source] = true
		result, err := upgradeIfSamePath(ctx, admin.NewClient(runDir, m.Source), binary)
		report(m.Point, result, err)
	}
	return nil
}

// upgradeIfSamePath upgrades a mount if its daemon was started from the path of binary.
func upgradeIfSamePath(ctx context.Context, c *admin.Client, binary string) (Upgraded, error) {
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	s, err := c.Status(ctx, false)
	switch {
	case err != nil:
		return Upgraded{}, err
	case strings.TrimSuffix(s.Binary, deletedSuffix) != binary:
		return Upgraded{Before: s, Skipped: true}, nil
	}
	return upgradeTo(ctx, c, binary, false)
}

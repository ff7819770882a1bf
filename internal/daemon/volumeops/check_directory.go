package volumeops

import (
	"context"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/recovery/check"
)

// DirectoryCheck is one run of `tierfs check`.
type DirectoryCheck struct {
	admin.CheckRequest
	RunDir string
	// Settings is called for an unmounted directory. Mounted is called instead for a mounted one,
	// whose daemon uses its own settings; an error prevents the check.
	Settings func() (*config.Config, error)
	Mounted  func(*admin.Client) error

	// Repaired enables the repairs that lose no data, and is called for each. It may be nil.
	Repaired func(admin.Repair)
	// Decisions are the operator's choices between damaged segments and their objects. They need Repaired.
	Decisions []check.Decision
	Report    func(admin.Finding)
	Progress  func(admin.Progress)
}

// Run sends the request to the daemon if dir is mounted, and runs the check in this process
// otherwise.
func (d DirectoryCheck) Run(ctx context.Context, dir string) (admin.CheckResult, error) {
	m, mounted, err := mountinfo.At(dir)
	if err != nil {
		return admin.CheckResult{}, err
	}
	if !mounted || m.Type != mountinfo.FSType {
		c, err := d.Settings()
		if err != nil {
			return admin.CheckResult{}, err
		}
		return d.offline(ctx, c, dir)
	}
	if len(d.Decisions) > 0 {
		return admin.CheckResult{}, needsUnmount(dir, "the choice of a side changes the backing files")
	}
	client := admin.NewClient(d.RunDir, m.Source)
	if err := d.Mounted(client); err != nil {
		return admin.CheckResult{}, err
	}
	if d.Repaired != nil {
		return d.repairMounted(ctx, client, dir)
	}
	return client.Check(ctx, d.CheckRequest, d.Report, d.Progress)
}

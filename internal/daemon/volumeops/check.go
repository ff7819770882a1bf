package volumeops

import (
	"context"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/recovery/check"
)

// checkRun runs a check and reports in the types of the control socket.
type checkRun func(ctx context.Context, o check.Options, report func(admin.Finding), progress func(admin.Progress)) (admin.CheckResult, error)

// Check runs a check. It calls report for each finding, and progress as the check advances.
func Check(ctx context.Context, o check.Options, report func(admin.Finding), progress func(admin.Progress)) (admin.CheckResult, error) {
	return checkResult(check.Run(ctx, withCallbacks(o, report, progress)))
}

// withCallbacks sets the options that checks and repairs have in common.
func withCallbacks(o check.Options, report func(admin.Finding), progress func(admin.Progress)) check.Options {
	o.Misplaced = preflight.NestedLogs(o.Root)
	o.Report = func(f check.Finding) {
		report(admin.Finding{Path: f.Path, Problem: f.Problem, Remedy: f.Remedy, Kind: string(f.Kind)})
	}
	o.Progress = func(p check.Progress) { progress(admin.Progress(p)) }
	return o
}

func checkResult(result check.Result, err error) (admin.CheckResult, error) {
	out := admin.CheckResult{Partitions: result.Partitions, Records: result.Markers, Objects: result.Objects, Findings: result.Findings}
	groups := []admin.FindingGroup{}
	for _, g := range result.Groups {
		groups = append(groups, admin.FindingGroup{
			Kind: string(g.Kind), Findings: g.Findings, Files: g.Files, Partitions: g.Partitions, Problem: g.Problem, Cause: g.Cause,
		})
	}
	out.Groups = groups
	return out, err
}

package volumeops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/metrics/status"
)

// repairMounted has the daemon repair its damaged and missing segments, and reports the findings that remain.
func (d DirectoryCheck) repairMounted(ctx context.Context, client *admin.Client, dir string) (admin.CheckResult, error) {
	// The check comes first, because it shows the mount the damage that it has not noticed.
	checked, err := client.Check(ctx, d.CheckRequest, func(admin.Finding) {}, d.Progress)
	if err != nil || checked.Findings == 0 {
		return checked, err
	}

	repairs, repairErr := client.Repair(ctx, func(s admin.EvictStep) {
		d.Repaired(admin.Repair{Path: s.Segment, Done: "put the original records back from the store"})
	})
	checked, err = client.Check(ctx, d.CheckRequest, d.Report, d.Progress)
	return checked, cmp.Or(err, repairErr, RepairError(repairs), offlineRepairError(checked, dir))
}

// offlineRepairError returns an error if a check has findings that only an unmounted repair can fix.
func offlineRepairError(checked admin.CheckResult, dir string) error {
	isRepairable := func(g admin.FindingGroup) bool { return check.Repairable(check.Kind(g.Kind)) }
	if !slices.ContainsFunc(checked.Groups, isRepairable) {
		return nil
	}
	return needsUnmount(dir, "the other repairs change the backing files")
}

func needsUnmount(dir, why string) error {
	return fmt.Errorf("%s is mounted, and %s: stop the broker, run `tierfs unmount %[1]s`, and run this command again", dir, why)
}

// RepairError returns an error if a mount has left a damaged or missing segment as it is.
func RepairError(result admin.EvictResult) error {
	for _, s := range result.Stayed {
		switch layout.Reason(s.Reason) {
		case status.ReasonDamaged:
			return fmt.Errorf("not all damaged segments were repaired: %s; correct that, and run the command again", cmp.Or(result.Cause, "they keep changing"))
		case status.ReasonBrokerMustStop:
			return errors.New("not all damaged segments were repaired: the running broker would not use the repaired files; stop the broker, and run the command again")
		case status.ReasonDisputed:
			return errors.New("not all damaged segments were repaired: the broker may have made these changes; `tierfs status` names " +
				"the files for `tierfs check --repair --from STORE DIR` with --keep-object or --keep-local")
		case status.ReasonRemovedAtEnd:
			return errors.New("not all damaged segments were repaired: some were removed from an end of their log; `tierfs status` has the fix")
		}
	}
	return nil
}

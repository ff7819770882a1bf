package overview

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// compareDisks finds the volumes that stand for the same log directory of one broker. Either one has
// replaced the other, or they are twins.
func (c *Cluster) compareDisks() {
	running := c.reporting()
	for i := range c.Volumes {
		old := &c.Volumes[i]
		if j := slices.IndexFunc(running, func(v *Volume) bool { return v.replaces(old) }); j >= 0 {
			old.markReplaced(running[j])
		}
	}
	// A mount without its name already has a problem that says so.
	active := slices.DeleteFunc(c.reporting(), func(v *Volume) bool { return v.Summary.WantsName != "" })
	for _, v := range active {
		isTwin := func(other *Volume) bool { return v.sameLogDir(other) && !v.follows(other) && !other.follows(v) }
		if j := slices.IndexFunc(active, isTwin); j >= 0 {
			v.add(status.Problem{
				Code: "twin", Severity: status.SeverityWarning,
				Problem: "volumes " + v.Name + " and " + active[j].Name + " both have a recent heartbeat for the same log directory, which can stop attach and seeding",
				Fix:     "unmount the one that the broker does not use; if its mount has died, this ends 15 minutes after its last heartbeat",
			})
		}
	}
}

// brokerChangeDelay is the time within which all mounts of a broker publish its start or its stop.
const brokerChangeDelay = 2 * time.Minute

// findOfflineDirs replaces broker-down for a volume whose broker has another log directory open.
func (c *Cluster) findOfflineDirs(now time.Time) {
	running := slices.DeleteFunc(c.reporting(), func(v *Volume) bool {
		return now.Sub(v.Summary.BrokerChanged).Abs() < brokerChangeDelay
	})
	for _, v := range running {
		brokerUses := func(other *Volume) bool {
			sibling := v.Node != "" && v.Node == other.Node && !v.sameLogDir(other)
			// A mount cannot see its broker on a failed disk.
			return sibling && !other.Summary.BrokerStopped && !other.has("disk-failed")
		}
		down := slices.IndexFunc(v.problems, func(p status.Problem) bool { return p.Code == "broker-down" })
		if down < 0 || !slices.ContainsFunc(running, brokerUses) {
			continue
		}

		v.problems[down] = status.Problem{
			Code: "log-dir-offline", Severity: status.SeverityWarning,
			Problem: "the broker is running, but does not use the log directory of volume " + v.Name,
			Fix:     "find the cause in the broker's log, fix it, and restart the broker",
		}
	}
}

// sameLogDir reports whether two volumes have one place in one broker. The several log directories
// of a broker differ in their mount points and in their directory ids.
func (v *Volume) sameLogDir(other *Volume) bool {
	if v == other || other.Clone || v.Node == "" || v.Node != other.Node {
		return false
	}
	sameID := v.directory != "" && v.directory == other.directory
	samePath := other.Summary != nil && v.Summary.Mountpoint != "" && v.Summary.Mountpoint == other.Summary.Mountpoint
	return sameID || samePath
}

// replaces reports whether v, which has a current summary, is the successor of old.
func (v *Volume) replaces(old *Volume) bool {
	switch {
	case !v.sameLogDir(old), !old.heartbeats:
		return false
	case v.Summary.WantsName != "":
		return v.Summary.Replaces && v.Name == old.Name
	case v.Summary.BrokerStopped: // the mount of a previous disk can start again, but its broker cannot
		return false
	case old.Health == Silent, old.Health == Unmounted:
		return v.claimed.After(old.claimed)
	}
	return v.follows(old)
}

// follows reports whether v is a separately formatted disk that was mounted after the last heartbeat
// and summary of old. The catalog has the same rule.
func (v *Volume) follows(old *Volume) bool {
	formatted := v.directory != "" && v.directory != old.directory
	stopped := !old.Heartbeat.After(v.claimed) && !old.Published.After(v.claimed)
	return formatted && stopped && v.claimed.After(old.claimed)
}

// markReplaced drops the volume's own problems, which no longer concern its broker.
func (v *Volume) markReplaced(successor *Volume) {
	v.Health = Replaced
	v.problems = nil
	if successor.Summary.WantsName != "" { // the successor's problem has the next step
		return
	}
	v.add(status.Problem{
		Code: "replaced", Severity: status.SeverityWarning,
		Problem: "the broker has a new disk, and volume " + v.Name + " of its previous disk still keeps objects in the store",
		Fix: "if that disk had the only replica of a partition, restore it (docs/recover.md#a-lost-disk); otherwise, " +
			"once the broker is in sync and the previous mount has been gone for 15 minutes, run " + v.gcCommand() +
			", which shows any records that only this volume has, and how to delete it",
	})
}

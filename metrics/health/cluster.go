package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// namedItems is how many partitions or volumes a problem names. The JSON status lists all of them.
const namedItems = 5

// abbreviateNames joins the first names and counts the rest.
func abbreviateNames(names []string) string {
	if len(names) <= namedItems {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:namedItems], ", "), len(names)-namedItems)
}

// replicasDiverged finds partitions whose replicas no longer share their objects.
func replicasDiverged(m mount) finding {
	diverged := m.Shared.Diverged
	if len(diverged) == 0 {
		return finding{}
	}
	var (
		names   []string
		worst   float64
		byCause = map[string][]string{}
	)
	for _, d := range diverged {
		names = append(names, d.Partition)
		worst = max(worst, d.Ratio)
		cause := m.divergenceCause(d)
		byCause[cause] = append(byCause[cause], d.Partition)
	}
	var causes []string
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		causes = append(causes, abbreviateNames(byCause[cause])+": "+cause)
	}
	f := finding{
		problem: fmt.Sprintf("the replicas of %s (%s) have uploads with different segment boundaries, so the store keeps up to %.1f copies of their records",
			count(int64(len(names)), "partition", "partitions"), abbreviateNames(names), worst),
		detail: strings.Join(causes, "; "),
		fix: "run `tierfs realign --from STORE --bootstrap-server HOST:PORT`; after a realignment, this warning lasts " +
			"until the next measurement, usually one housekeeping.interval (docs/reference/sharing.md#realign-a-replica)",
	}
	if m.Layout != string(layout.Kafka) {
		f.fix = "give all replicas the same segment size; docs/reference/sharing.md explains how replicas share objects"
	}
	return f
}

// divergenceCause describes which replica differs, and why Kafka rolls it at other offsets.
func (m mount) divergenceCause(d status.Diverged) string {
	why := "retention emptied the partition, or a follower was down or not seeded after DeleteRecords, " +
		"a change of segment.ms or segment.bytes, or (before Kafka 3.9) a roll by time"
	subject := "the replicas differ"
	switch cause := status.Cause(d.Cause); {
	case cause == status.CauseJitter:
		subject = "every replica differs"
		why = "segment.jitter.ms is set, " + why
	case cause == status.CauseReplica && d.Volume == m.VolumeName:
		subject = "this broker's replica differs"
	case cause == status.CauseReplica && d.Volume != "":
		subject = "the replica on volume " + d.Volume + " differs"
	case cause == status.CauseReplica:
		subject = "another broker's replica differs"
	}
	if m.Layout != string(layout.Kafka) {
		return subject
	}
	return subject + ", probably because " + why
}

// silentAfter is how long a volume must be silent before it is a problem. Restarts, upgrades and
// most repairs of a broker take less.
const silentAfter = 24 * time.Hour

// silentVolumes finds other volumes that have kept objects in the store for long without a mount.
func silentVolumes(m mount) finding {
	var (
		f      finding
		names  []string
		target string // the arguments of gc for the first volume
	)
	for _, v := range m.SilentVolumes {
		pinsNothing := v.PinnedBytes == 0 && !v.Counted.IsZero()
		if pinsNothing || m.now.Sub(v.Since) < silentAfter {
			continue
		}
		arguments := human.ShellQuote(v.Name)
		if v.Earlier {
			arguments += " --earlier"
			v.Name = "an earlier disk of " + v.Name + " (see --earlier)"
		}
		target = cmp.Or(target, arguments)
		if v.PinnedBytes > 0 {
			v.Name += " pins " + size(v.PinnedBytes)
		}
		names = append(names, v.Name)
		if f.since.IsZero() || v.Since.Before(f.since) {
			f.since = v.Since
		}
	}
	if len(names) == 0 {
		return finding{}
	}
	f.problem = fmt.Sprintf("the store has %s without a heartbeat for more than a day: %s", count(int64(len(names)), "volume", "volumes"), abbreviateNames(names))
	f.fix = "if the broker or clone is permanently gone, `tierfs gc --from STORE " + target + "` shows what can be deleted; otherwise mount or restore the volume"
	return f
}

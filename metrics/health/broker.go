package health

import (
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/metrics/status"
)

// checkpointAfter is how long a sealed segment may wait for the broker's checkpoints before that is
// a problem. The broker writes them at least once a minute.
const checkpointAfter = 15 * time.Minute

func segmentsLost(m mount) finding {
	if m.Quarantined == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("tierfs cannot find the data of %s: reads of that data fail, and no object of an affected partition is deleted from the store", count(m.Quarantined, "segment", "segments")),
		fix:     m.command("check") + " lists the segments and the fix for each",
	}
}

// failedRead describes the effect of a failed read on the broker's consumers, and their next
// action.
func (m mount) failedRead() (result, retry string) {
	if b, err := layout.Find(layout.Kind(m.Layout), 0); err == nil && b.EmptyAfterError() {
		return "empty polls", "must keep polling: an empty poll is not the end of the log"
	}
	return "errors", "must retry, which not every Kafka client does by itself"
}

// namedFenced is how many directories partitionFenced names.
const namedFenced = 3

// partitionFenced finds the segments that Iggy or a restore has moved out of their partitions.
func partitionFenced(m mount) finding {
	if len(m.Fenced) == 0 {
		return finding{}
	}

	var dirs []string
	for _, dir := range m.Fenced[:min(len(m.Fenced), namedFenced)] {
		dirs = append(dirs, path.Join(m.Mountpoint, dir))
	}
	where := strings.Join(dirs, ", ")
	if len(m.Fenced) > namedFenced {
		where += fmt.Sprintf(" and %d more", len(m.Fenced)-namedFenced)
	}
	return finding{
		problem: fmt.Sprintf("the segments of %s are set aside (%s), and the broker does not serve them", count(int64(len(m.Fenced)), "partition", "partitions"), where),
		fix:     m.command("check") + " says when to delete them, and prints the command that moves them back",
	}
}

// UntestedFormat returns the problem and the fix for a storage format that tierfs is not tested with.
func UntestedFormat(format string) (problem, fix string) {
	return "tierfs has not been tested with the broker's storage format (" + format + "), so tiering or a restore may not work",
		"see the versions in docs/iggy.md; before you rely on the store, rehearse a restore and start a server on it"
}

func formatUntested(m mount) (f finding) {
	if m.UntestedFormat != "" {
		f.problem, f.fix = UntestedFormat(m.UntestedFormat)
	}
	return f
}

func paused(m mount) finding {
	if !m.Paused {
		return finding{}
	}
	return finding{
		problem: "uploads, evictions and deletions are paused by `tierfs pause`, so the disk fills up", since: m.PausedSince,
		fix: m.command("resume"),
	}
}

// recoveryPoint finds the effect of a Kafka crash: a partition's recovery point does not advance
// until the next segment is rolled.
func recoveryPoint(m mount) finding {
	since := m.WaitingSince[string(layout.RecoveryPoint)]
	if !m.lasts(since, checkpointAfter) {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("%s cannot be evicted: the broker's recovery point has not advanced, which usually follows a broker crash", size(m.NotEvictableBytes[string(layout.RecoveryPoint)])), since: since,
		fix: "wait until the partition rolls its next segment (segment.ms), or stop the broker cleanly and start it again",
	}
}

func highWatermark(m mount) finding {
	since := m.WaitingSince[string(layout.HighWatermark)]
	if !m.lasts(since, checkpointAfter) {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("%s cannot be uploaded or evicted: the segments are above the high watermark, so not all replicas have them yet", size(m.NotEvictableBytes[string(layout.HighWatermark)])), since: since,
		fix: "start the broker if it is stopped, or find the partitions with `kafka-topics.sh --bootstrap-server HOST:PORT --describe --under-replicated-partitions`, " +
			"and restart or repair the lagging replica",
	}
}

func checkpointsUnreadable(m mount) finding {
	since := m.WaitingSince[status.ReasonBounds]
	if !m.lasts(since, checkpointAfter) {
		return finding{}
	}
	return finding{
		problem: "nothing can be evicted: the broker's checkpoint files in " + m.Mountpoint + " cannot be read", since: since,
		fix: "find the file's name in the tierfs log; a running broker rewrites the file within a minute",
	}
}

func partitionFile(m mount) finding {
	bytes := m.NotEvictableBytes[status.ReasonHiddenFile]
	if bytes == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("%s of segments cannot be tiered: the hidden file .tierfs-partition in their partition directory cannot be read", size(bytes)),
		fix:     m.command("check") + " lists the affected partitions; restore the file from a backup",
	}
}

func cacheDisk(m mount) finding {
	if !m.Cache.Degraded {
		return finding{}
	}
	return finding{
		problem: "the cache disk fails: every read of evicted data goes to the store, which is slower and may cost money",
		fix: "find the error in the tierfs log, then free space on the disk " +
			"of cache.path or repair it; tierfs resumes caching automatically",
	}
}

func cacheSmall(m mount) finding {
	if m.Cache.Budget == 0 || m.Cache.RefetchedBytes < m.Cache.Budget/4 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("the cache is too small: %s were fetched twice within an hour", size(m.Cache.RefetchedBytes)),
		fix:     fmt.Sprintf("set cache.size to %s or more, if the disk has enough free space", size(m.Cache.WantedBytes)),
	}
}

func noSupervisor(m mount) finding {
	if m.Supervisor.Kind != "none" {
		return finding{}
	}
	return finding{
		problem: "this mount has no supervisor process: if the daemon dies, the broker " +
			"loses access to its files until tierfs and the broker are restarted",
		fix: "find out from the tierfs log why the supervisor could not be started; tierfs retries every 5 seconds",
	}
}

package health

import (
	"fmt"

	"github.com/tierfs/tierfs/metrics/status"
)

func fallingBehind(t *status.Throughput) bool { return t != nil && t.FallingBehind }

// withThroughput adds both rates and the limit to a finding, unless t is nil.
func (m mount) withThroughput(f finding, t *status.Throughput) finding {
	if t == nil {
		return f
	}
	const orLink = "; if the rate does not rise, the network is the limit"
	limit := t.Limit
	switch status.Limit(t.Limit) {
	case status.LimitBandwidth:
		f.fix = "raise upload.bandwidth, which segments and the backup share, and run " + m.command("reload")
	case status.LimitConcurrency:
		f.fix = "raise upload.concurrency, and run " + m.command("reload") + orLink
	case status.LimitPartitionWindow:
		limit = "the number of segments that one partition uploads in parallel"
		f.fix = "spread the busiest topic over more partitions, or raise its segment size if that is small" + orLink
	case status.LimitThrottling:
		limit = "the store, which throttles requests"
		f.fix = "raise the store's request limits"
	case status.LimitLink:
		limit = "the link to the store"
		f.fix = "use a faster network or store, or move partitions to other brokers"
	case status.LimitDisk:
		limit = "the bandwidth that the broker leaves of the disk"
		f.fix = m.fasterDisk()
		if t.Upload > t.Ingest {
			f.fix = "no action is needed, because the backlog shrinks at these rates"
		}
	case status.LimitMemory:
		limit = "the memory in which segments stay cached until they are sent"
		f.fix = "give tierfs more memory, or lower the segment size of the busiest topics"
	case status.LimitDiskOrCPU:
		limit = "this machine's disk or CPU"
		f.fix = "check the load of the disk and the CPU limit of tierfs; compression and encryption need CPU time; " + m.unlessIdle()
	}
	f.problem += fmt.Sprintf("; the broker writes %s/s and tierfs uploads %s/s, limited by %s", size(t.Ingest), size(t.Upload), limit)
	return f
}

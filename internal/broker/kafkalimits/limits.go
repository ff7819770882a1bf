// Package kafkalimits compares the segments of a Kafka broker with the limits of its process. Kafka
// keeps up to two descriptors and two memory mappings for each segment, evicted or not, and fails at
// either limit.
//
// The mappings are calculated, never counted. Reading /proc/PID/maps can take the broker's mmap lock,
// and would miss the index files that Kafka maps only when a consumer first needs them.
package kafkalimits

import (
	"fmt"
	"math"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	warnPercent = 80
	// jvmMappings is an allowance for the heap, the libraries and the threads' stacks.
	jvmMappings = 1000
	// minAdvised is the lowest value that a fix suggests for a limit.
	minAdvised = 1 << 20
)

// A resource is something of which each segment takes a part.
type resource struct {
	name, setting string
	base          int64
	perSegment    float64
	limit         int64  // 0 if unknown
	fix           string // a format for the new limit
}

func resources(l status.BrokerLimits) []resource {
	// A segment with an aborted transaction has a second file. New segments are assumed to be like today's.
	indexes := min(l.TransactionIndexes, l.Segments, l.OtherFiles)
	filesPerSegment := 1 + float64(indexes)/float64(max(l.Segments, 1))

	return []resource{
		{
			name: "open files", setting: "its limit", base: l.OtherFiles - indexes, perSegment: filesPerSegment, limit: l.FileLimit,
			fix: "set LimitNOFILE=%d in the broker's systemd unit (or its container's nofile limit), and restart the broker",
		},
		{
			name: "memory mappings", setting: "vm.max_map_count", base: jvmMappings, perSegment: 2, limit: l.MappingLimit,
			fix: "run `sysctl -w vm.max_map_count=%d` on the host, and add that setting to a file in /etc/sysctl.d",
		},
	}
}

// Compare describes what a number of segments needs of each limit. fix is empty unless that is at
// least 80 % of one of them.
func Compare(l status.BrokerLimits, segments int64) (needs, fix string) {
	var parts, fixes []string
	for _, r := range resources(l) {
		need := r.base + int64(math.Round(r.perSegment*float64(segments)))
		share := r.setting + " is unknown"
		if r.limit > 0 {
			share = fmt.Sprintf("%d %% of %s, %s", 100*need/r.limit, r.setting, humanize.Comma(r.limit))
		}
		parts = append(parts, fmt.Sprintf("%s %s (%s)", humanize.Comma(need), r.name, share))

		if r.limit > 0 && 100*need >= warnPercent*r.limit {
			fixes = append(fixes, fmt.Sprintf(r.fix, max(minAdvised, 2*need)))
		}
	}

	if len(fixes) > 0 {
		fixes = append(fixes, "a larger segment.bytes and segment.ms lead to fewer segments (docs/reference/sizing.md#the-brokers-own-limits)")
	}
	needs = fmt.Sprintf("with %s, the broker needs %s", human.Quantity(segments, "segment"), strings.Join(parts, " and up to "))
	return needs, strings.Join(fixes, "; ")
}

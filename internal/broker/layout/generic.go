package layout

import (
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// generic is the layout for segments that are recognized only by name: a 20-digit base offset and
// .log, in any directory. The writer and the readers are unknown, so a segment counts as sealed
// only after a time without changes, and no checkpoint restricts eviction.
var generic = Broker{
	kind:           Generic,
	name:           "generic",
	format:         segment.Generic,
	classify:       classifyGeneric,
	sealedWhenIdle: true,
}

// classifyGeneric treats every directory as a partition, with the directory's path as the topic.
func classifyGeneric(path string) (Partition, Reason) {
	if isRoot(path) {
		return Partition{Topic: "."}, ""
	}
	if path[0] == '/' || path[len(path)-1] == '/' || strings.Contains(path, "//") {
		return Partition{}, NotPartition
	}
	return Partition{Topic: path}, ""
}

package layout

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/human"
)

// iggy describes Iggy 0.10. Partitions are at streams/STREAM/topics/TOPIC/partitions/N, and the
// mount may be on the data directory or on its streams directory. It has no bounds, because a segment
// stays local for as long as the write-ahead log has a hard link to it.
var iggy = Broker{
	kind:     Iggy,
	name:     "Iggy",
	format:   segment.Iggy,
	classify: classifyIggy,

	ownsRoot:      ownsIggyRoot,
	ownsDirectory: func(dir string, names []string) bool { return human.IsDecimal(dir) && slices.Contains(names, "topics") },
	rootOf:        iggyRootOf,
	contents:      []string{"streams"},
	rootSetting:   "path",
	program:       "iggy-server",
	wipedDir:      "runtime",

	unmountedErrors: []string{"Cannot remove runtime directory, Path: %s/runtime"},

	sidecarSuffixes: []string{".index"},
	indexSuffix:     ".index",
	anchorSuffix:    ".anchor",
	topicNumbers:    true,
	closesFull:      true,
	noGaps:          true,
	disqualifies:    disqualifiesIggy,

	sizeSetting: "segment_size",

	fetchTimeout:      9 * time.Second,
	maxBlocked:        func(cpus int) int { return max(1, 4*cpus-1) },
	servingFile:       "runtime/current_config.toml", // absent if only streams is mounted
	readsAllAtStartup: true,
	emptyAfterError:   true,
	usesRing:          true,
}

// ownsIggyRoot recognizes a root with a streams directory, which may still be empty.
func ownsIggyRoot(root []string, list func(dir string) []string) bool {
	if !slices.Contains(root, "streams") {
		return false
	}
	streams := list("streams")
	if slices.ContainsFunc(streams, func(name string) bool { return !human.IsDecimal(name) }) {
		return false
	}
	return len(streams) > 0 || slices.Contains(root, "metadata") ||
		slices.Contains(root, "state") || slices.Contains(root, "runtime")
}

// insideIggy matches the paths that Iggy creates and removes in its data directory.
var insideIggy = regexp.MustCompile(`^(.*)/streams/[0-9]+(/topics(/[0-9]+(/partitions(/[^/]+)?)?)?)?$`)

func iggyRootOf(path string) (string, bool) {
	inside := insideIggy.FindStringSubmatch(path)
	if inside == nil {
		return "", false
	}
	return inside[1], true
}

func classifyIggy(path string) (Partition, Reason) {
	rest := strings.TrimPrefix(path, "streams/")
	stream, rest, ok1 := strings.Cut(rest, "/topics/")
	topic, number, ok2 := strings.Cut(rest, "/partitions/")
	if !ok1 || !ok2 || !human.IsDecimal(stream) || !human.IsDecimal(topic) {
		return Partition{}, NotPartition
	}
	number, set, fenced := strings.Cut(number, ".fenced.")
	if !human.IsDecimal(number) || (fenced && !human.IsDecimal(set)) {
		return Partition{}, NotPartition
	}
	p := Partition{Topic: stream + "/" + topic, Number: number}
	if fenced {
		return p, Fenced
	}
	return p, ""
}

// disqualifiesIggy recognizes the list of remote segments in a partition that Iggy tiers itself.
func disqualifiesIggy(name string) Reason {
	if name == "remote.chain" {
		return TieredByBroker
	}
	return ""
}

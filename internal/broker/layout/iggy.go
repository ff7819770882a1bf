package layout

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/human"
)

const (
	pageSize = 4096
	// firstWindow is the number of bytes that the kernel reads when a program reads the first page
	// of a file.
	firstWindow = 4 * pageSize
	// readAheadReach bounds the kernel's read-ahead for any mount.read_ahead: read-ahead ends
	// within this multiple of the bytes that the reader has passed. A window is at most 4 times the
	// previous window, and entering a window starts the next: 1 + 4 + 16.
	readAheadReach = 21
	// iggyHeader is the size of a batch header, and iggyIndexEntry the size of an index entry, both
	// in bytes.
	iggyHeader     = 256
	iggyIndexEntry = 24
	// tailFraction limits the tail that stays local: the bytes after the last index entry are all
	// kept if they are at most 1/tailFraction of the segment.
	tailFraction = 256
)

// iggy describes Iggy 0.9. Partitions are at streams/STREAM/topics/TOPIC/partitions/N, and the
// mount may be on the data directory or on its streams directory. No checkpoint restricts eviction,
// because sealed segments contain only committed data.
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

	unmountedErrors: []string{`Error: Iggy(CannotRemoveRuntimeDirectory("%s/runtime"))`},

	sidecarSuffixes: []string{".index"},
	indexSuffix:     ".index",
	anchorSuffix:    ".anchor",
	topicNumbers:    true,
	closesFull:      true,
	needsIndex:      true,
	noGaps:          true,

	sizeSetting: "segment_size",

	fetchTimeout:     9 * time.Second,
	maxBlocked:       func(cpus int) int { return max(1, 4*cpus-1) },
	servingFile:      "runtime/current_config.toml", // absent if only streams is mounted
	readsBeforeOpens: true,
	emptyAfterError:  true,
	usesRing:         true,
	bootRanges:       iggyBootRanges,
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

// iggyBootRanges returns the pages of the batch headers from the last complete index entry to the
// end of the segment, which Iggy 0.9.0-edge.5 reads one by one at startup. Later versions read all
// bytes from that entry on if the durability is "persisted", so the whole tail is returned if it is
// small. The function fails if the index has no complete entry: Iggy then reads the whole segment.
func iggyBootRanges(index []byte, log io.ReaderAt, size int64) ([]Range, error) {
	index = index[:len(index)-len(index)%iggyIndexEntry]
	if len(index) == 0 {
		return nil, fmt.Errorf("%w: it is empty", segment.ErrIndex)
	}
	starts, err := segment.Boundaries(index, size, segment.Iggy)
	if err != nil {
		return nil, err
	}
	from := starts[len(starts)-1]
	reads := headerReads{size: size}
	err = segment.Headers(log, from, size, segment.Iggy, func(b segment.Batch) error {
		reads.add(b.Position)
		return nil
	})
	if err != nil {
		return nil, err
	}
	from &^= pageSize - 1
	if size-from <= size/tailFraction {
		return []Range{{Offset: from, Length: size - from}}, nil
	}
	return reads.ranges, nil
}

// headerReads collects the pages that the kernel may request while a program reads batch headers in
// ascending order.
type headerReads struct {
	size   int64 // size of the segment
	end    int64 // end of the last page so far that contains a header
	ranges []Range
}

// add records the read of the header at pos. For an isolated header the kernel reads only the
// header's pages. The kernel reads ahead if the header is in, or just after, pages that it has
// already read.
func (h *headerReads) add(pos int64) {
	from := pos &^ (pageSize - 1)
	to := (pos + iggyHeader + pageSize - 1) &^ (pageSize - 1)
	if to == h.end {
		return // the page is cached
	}
	h.end = to
	if n := len(h.ranges); n > 0 {
		// A read that ends on a page boundary counts as a read of the next page.
		if last := &h.ranges[n-1]; from <= last.Offset+last.Length+pageSize {
			last.Length = min(readAheadReach*(to-last.Offset), h.size-last.Offset)
			return
		}
	}
	if from == 0 {
		to *= firstWindow / pageSize
	}
	h.ranges = append(h.ranges, Range{Offset: from, Length: min(to, h.size) - from})
}

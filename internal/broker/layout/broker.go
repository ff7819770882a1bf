package layout

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// brokers lists the supported brokers in the order in which Detect tries them; generic is last. To
// add a broker, declare it in a file of its own and add it here. The tests then report missing
// fields.
var brokers = []*Broker{&kafkaRules, &iggy, &generic}

// A Broker describes how a broker uses its data directory. The first four fields are required. The
// others describe special behavior and stay zero if the broker does not have it. A field without a
// comment is documented at the method of the same name.
type Broker struct {
	kind     Kind
	name     string
	format   segment.Format
	classify func(path string) (Partition, Reason)

	// Detection of the data directory; the methods are in detect.go.

	// ownsRoot reports whether names are the entries in the root of this broker's data directory.
	// list returns the entries of a subdirectory of the root.
	ownsRoot func(names []string, list func(dir string) []string) bool
	// ownsDirectory reports whether only this broker creates a subdirectory of the root with this
	// name and these entries.
	ownsDirectory func(dir string, names []string) bool
	// mayOwnDirectory reports whether the broker could have created a subdirectory of the root with
	// this name. Segments in such a directory are not detected as generic.
	mayOwnDirectory func(dir string) bool
	rootOf          func(path string) (root string, ok bool)
	contents        []string
	rootSetting     string
	manyRoots       bool
	unmountedErrors []string // %s stands for the path of the data directory
	emptiedFile     string
	emptyContent    string // the content of emptiedFile when it is empty
	program         string // name of the broker's process
	wipedDir        string

	// The files of a partition.

	sidecarSuffixes []string
	indexSuffix     string
	anchorSuffix    string
	topicNumbers    bool
	closesFull      bool
	noGaps          bool // a gap between two segments is legal only with an anchor file
	disqualifies    func(name string) Reason
	moving          func(path string) bool

	// The data needed to recreate a directory.

	segmentMetadata func(read ReadFile, start, end uint64) map[string]string
	partitionFiles  func(next uint64) []string
	rootFiles       []string
	cluster         func(read ReadFile) string

	// When a segment is sealed, and when it may be evicted.

	sealedWhenIdle bool // a segment counts as sealed only after quietTime without changes
	quietTime      time.Duration
	sealSetting    string
	sizeSetting    string
	bounds         func(read ReadCheckpoint) (Bounds, error)
	compactedFile  string

	// The broker's read behavior; the methods are in reads.go.

	fetchTimeout      time.Duration      // 0 means 30 seconds
	maxBlocked        func(cpus int) int // nil means 64
	firstFetch        int64              // 0 means 64 KiB
	firstResponse     int64              // 0 means firstFetch
	readsOneByOne     bool
	readsTopic        func(topic string) bool
	firstTopic        string // the topic that the broker opens first, if any
	servingFile       string
	readsAllAtStartup bool
	emptyAfterError   bool
	usesRing          bool
	servesClients     func(thread string) bool
	checksSends       func(thread string) bool
	givesUp           func(thread string) bool
}

// ReadFile returns the content of a file in the root of the data directory, or fs.ErrNotExist if
// the file is missing.
type ReadFile = func(name string) ([]byte, error)

// Brokers returns all supported brokers. The last element is the generic broker.
func Brokers() []*Broker { return slices.Clone(brokers) }

// Find returns the broker for a layout. quiet sets the QuietTime of the generic broker; the other
// brokers ignore it.
func Find(kind Kind, quiet time.Duration) (*Broker, error) {
	i := slices.IndexFunc(brokers, func(b *Broker) bool { return b.kind == kind })
	if i < 0 {
		return nil, fmt.Errorf("%w %q: it must be %s", ErrKind, string(kind), kinds())
	}
	if !brokers[i].sealedWhenIdle {
		return brokers[i], nil
	}
	if quiet < 0 {
		return nil, fmt.Errorf("%s quiet time is %s: it must not be negative", kind, quiet)
	}
	b := *brokers[i]
	b.quietTime = quiet
	return &b, nil
}

// kinds lists the layouts for an error message.
func kinds() string {
	var names []string
	for _, b := range brokers {
		names = append(names, string(b.kind))
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

// Kind returns the layout's name as it appears in the settings.
func (b *Broker) Kind() Kind { return b.kind }

// Name returns the broker's display name.
func (b *Broker) Name() string { return b.name }

// Format returns the byte format of the broker's segments.
func (b *Broker) Format() segment.Format { return b.format }

// Classify returns the partition that a directory contains and, if the directory is not tiered, the
// reason. path is slash-separated and relative to the root of the data directory; the root itself
// is "" or ".". The Partition is returned even with a Reason, if the partition is known.
func (b *Broker) Classify(path string) (Partition, Reason) { return b.classify(path) }

// Disqualifies returns the reason why a partition that contains a file of this name is not tiered
// by default, or "" if the file does not affect tiering.
func (b *Broker) Disqualifies(name string) Reason {
	if b.disqualifies == nil {
		return ""
	}
	return b.disqualifies(name)
}

// Moving reports whether the broker is still copying a partition into this directory from another
// of its data directories.
func (b *Broker) Moving(path string) bool { return b.moving != nil && b.moving(path) }

// SidecarSuffixes returns the suffixes of a segment's sidecar files, which are uploaded with the .log
// file.
func (b *Broker) SidecarSuffixes() []string { return b.sidecarSuffixes }

// IndexSuffix returns the suffix of the index file that contains batch positions, or "" if the
// broker has no index.
func (b *Broker) IndexSuffix() string { return b.indexSuffix }

// AnchorSuffix returns the suffix of the anchor file, which makes an offset gap before its segment
// legal, or "" if the broker has no anchor files.
func (b *Broker) AnchorSuffix() string { return b.anchorSuffix }

// Follows returns the reason why a segment that ends at offset end (inclusive) cannot directly
// precede a segment with base offset next, or "" if it can. anchored tells whether the later
// segment has an anchor file.
func (b *Broker) Follows(end, next uint64, anchored bool) Reason {
	switch {
	case next <= end:
		return Overlap
	case b.noGaps && next-end > 1 && !anchored:
		return Gap
	}
	return ""
}

// QuietTime returns how long a segment must be unchanged before it counts as sealed. 0 means that a
// segment is sealed as soon as the next segment exists.
func (b *Broker) QuietTime() time.Duration { return b.quietTime }

// SealSetting returns the name of the broker setting that rolls a segment after a time, regardless
// of its size, or "" if there is no such setting.
func (b *Broker) SealSetting() string { return b.sealSetting }

// SizeSetting returns the name of the broker setting for a topic's segment size, or "" if no such
// setting is known.
func (b *Broker) SizeSetting() string { return b.sizeSetting }

// Bounds reads the broker's checkpoints. If a checkpoint file is missing, the result allows no
// eviction. Other errors are wrapped and returned.
func (b *Broker) Bounds(read ReadCheckpoint) (Bounds, error) {
	if b.bounds == nil {
		return unbounded{}, nil
	}
	return b.bounds(read)
}

// CompactedFile returns the name of the file in the root that lists the partitions which the broker
// compacts, or "" if there is no such file. The broker replaces the file by a rename. Compaction
// repeatedly reads and rewrites segments, so these partitions are not tiered by default.
func (b *Broker) CompactedFile() string { return b.compactedFile }

// unbounded implements Bounds for brokers that have no checkpoints which restrict eviction.
type unbounded struct{}

func (unbounded) Evictable(Partition, time.Time, uint64) Reason { return "" }

// Program returns the name of the broker's process, or "" if the name is not distinctive.
func (b *Broker) Program() string { return b.program }

// WipedDir returns the name of the directory in the root that the broker removes and recreates at
// every startup, or "" if there is no such directory. The broker does not start if the removal
// fails.
func (b *Broker) WipedDir() string { return b.wipedDir }

// EmptyAfterError reports whether the broker sends a consumer an empty response when a read fails.
func (b *Broker) EmptyAfterError() bool { return b.emptyAfterError }

// UsesRing reports whether the broker reads and writes its files through io_uring.
func (b *Broker) UsesRing() bool { return b.usesRing }

// TopicNumbers reports whether the broker names streams and topics by number on disk, as in "0/3",
// regardless of the names that clients use.
func (b *Broker) TopicNumbers() bool { return b.topicNumbers }

// ClosesFull reports whether the broker closes a full segment, and blocks writes to the partition
// until the close returns.
func (b *Broker) ClosesFull() bool { return b.closesFull }

// SegmentMetadata returns the broker-specific metadata that a segment's object carries in addition to
// the marker's fields. The keys are lowercase. start and end are the segment's first and last
// offsets, and read returns the content of a file in the partition directory. Values that cannot be
// read are omitted.
func (b *Broker) SegmentMetadata(read ReadFile, start, end uint64) map[string]string {
	if b.segmentMetadata == nil {
		return nil
	}
	return b.segmentMetadata(read, start, end)
}

// PartitionFiles returns the names of the small files that are needed to recreate a partition
// directory. next is the offset that follows the last preserved segment.
func (b *Broker) PartitionFiles(next uint64) []string {
	if b.partitionFiles == nil {
		return nil
	}
	return b.partitionFiles(next)
}

// RootFiles returns the paths of the small files that contain the broker's identity and the
// checkpoints of its partitions.
func (b *Broker) RootFiles() []string { return b.rootFiles }

// Cluster returns the id of the broker's cluster, or "" if the id is unknown or the broker has no
// such id. read returns the content of a file in the root of the data directory.
func (b *Broker) Cluster(read ReadFile) string {
	if b.cluster == nil {
		return ""
	}
	return b.cluster(read)
}

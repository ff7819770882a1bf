package layout

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/segment"
)

// brokers has each broker, in the order in which Detect asks them. A new one has its own file here and a place in this list. The
// tests then say what is missing. The generic one is last.
var brokers = []*Broker{&kafka, &iggy, &generic}

// A Broker declares what one broker does with its data directory. The first four fields are needed. Each of the others is for
// something that may be special about a broker, and is left out where nothing is. A field without a comment is explained at the
// method of the same name.
type Broker struct {
	kind     Kind
	name     string
	format   segment.Format
	classify func(path string) (Partition, Reason)

	// How its data directory is known; the methods are in detect.go.

	// ownsRoot reports whether these are the names in the root of its data directory. list returns the names in a directory
	// of the root.
	ownsRoot func(names []string, list func(dir string) []string) bool
	// ownsDirectory reports whether only this broker makes a directory of this name, with these names in it, in the root.
	ownsDirectory func(dir string, names []string) bool
	// mayOwnDirectory reports whether the broker may have given a directory in the root this name. If so, segments in it are not
	// taken for generic ones.
	mayOwnDirectory func(dir string) bool
	rootOf          func(path string) (root string, ok bool)
	contents        []string
	rootSetting     string
	manyRoots       bool
	aboutFile       string
	unmountedErrors []string // with %s for the path of the data directory
	emptiedFile     string
	emptyContent    string // of emptiedFile
	program         string // name of the broker's process
	wipedDir        string

	// What lies in a partition.

	sideSuffixes []string
	indexSuffix  string
	needsIndex   bool
	anchorSuffix string
	topicNumbers bool
	closesFull   bool
	noGaps       bool // offsets may be missing between two segments only where an anchor says so
	disqualifies func(name string) Reason
	moving       func(path string) bool

	// What a directory needs to be made anew; the methods are in about.go.

	aboutSegment   func(read ReadFile, start, end uint64) map[string]string
	partitionFiles func(next uint64) []string
	rootFiles      []string
	cluster        func(read ReadFile) string

	// When a segment is sealed, and when it may lose its local copy.

	sealedByRest  bool // only the time since its last change tells that a segment is sealed
	quietTime     time.Duration
	sealSetting   string
	sizeSetting   string
	bounds        func(read ReadFile) (Bounds, error)
	compactedFile string
	compacted     func(read ReadFile) ([]Partition, error)

	// How it reads; the methods are in reads.go.

	fetchTimeout     time.Duration      // 0: 30 seconds
	maxBlocked       func(cpus int) int // nil: 64
	firstFetch       int64              // 0: 64 KiB
	firstAnswer      int64              // 0: firstFetch
	readsOneByOne    bool
	firstTopic       string // the topic whose partitions are used first; empty: none is
	servingFile      string
	readsBeforeOpens bool
	emptyAfterError  bool
	usesRing         bool
	servesClients    func(thread string) bool
	givesUp          func(thread string) bool
	bootRanges       func(index []byte, log io.ReaderAt, size int64) ([]Range, error)
}

// ReadFile returns the content of a file in the root of the data directory. Its error is fs.ErrNotExist where there is none.
type ReadFile = func(name string) ([]byte, error)

// Brokers returns all that tierfs knows; the last one is Generic.
func Brokers() []*Broker { return slices.Clone(brokers) }

// New returns what Find does, as Rules.
func New(kind Kind, quiet time.Duration) (Rules, error) {
	b, err := Find(kind, quiet)
	return b.Rules(), err
}

// Rules returns the broker as such. It is nil if b is.
func (b *Broker) Rules() Rules {
	if b == nil {
		return nil
	}
	return b
}

// Find returns the broker of a layout. quiet is the QuietTime of the generic one; the others do not use it.
func Find(kind Kind, quiet time.Duration) (*Broker, error) {
	i := slices.IndexFunc(brokers, func(b *Broker) bool { return b.kind == kind })
	if i < 0 {
		return nil, fmt.Errorf("%w %q: it must be %s", ErrKind, string(kind), kinds())
	}
	if !brokers[i].sealedByRest {
		return brokers[i], nil
	}
	if quiet < 0 {
		return nil, fmt.Errorf("%s quiet time is %s: it must not be negative", kind, quiet)
	}
	b := *brokers[i]
	b.quietTime = quiet
	return &b, nil
}

// kinds lists all layouts in words.
func kinds() string {
	var names []string
	for _, b := range brokers {
		names = append(names, string(b.kind))
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

// Kind returns the name of the layout in settings.
func (b *Broker) Kind() Kind { return b.kind }

// Name returns the broker's name as people write it.
func (b *Broker) Name() string { return b.name }

// Format returns how the bytes of its segments are laid out.
func (b *Broker) Format() segment.Format { return b.format }

// Classify returns which partition a directory holds, and why that is not tiered. path is relative to the root of the data
// directory and separated by '/'; the root itself is "" or ".". The Partition is also returned with a Reason, if it is known.
func (b *Broker) Classify(path string) (Partition, Reason) { return b.classify(path) }

// Disqualifies returns why a partition with a file of this name in it must never be tiered. Empty: the file does not matter.
func (b *Broker) Disqualifies(name string) Reason {
	if b.disqualifies == nil {
		return ""
	}
	return b.disqualifies(name)
}

// Moving reports whether the broker is still copying a partition into this directory, from another of its data directories.
func (b *Broker) Moving(path string) bool { return b.moving != nil && b.moving(path) }

// SideSuffixes returns the suffixes of the files beside a .log that belong to it and are uploaded with it.
func (b *Broker) SideSuffixes() []string { return b.sideSuffixes }

// IndexSuffix returns the suffix of the index, which has the positions of batches. Empty: there is none.
func (b *Broker) IndexSuffix() string { return b.indexSuffix }

// AnchorSuffix returns the suffix of the file that makes a gap before a segment legal. Empty: there is none.
func (b *Broker) AnchorSuffix() string { return b.anchorSuffix }

// Follows returns why a segment that ends at offset end (inclusive) cannot be directly before one that starts at next. Empty: it
// can. anchored: the later one has a file with AnchorSuffix beside it.
func (b *Broker) Follows(end, next uint64, anchored bool) Reason {
	switch {
	case next <= end:
		return Overlap
	case b.noGaps && next-end > 1 && !anchored:
		return Gap
	}
	return ""
}

// QuietTime returns how long a segment must be unchanged before it counts as sealed. 0: it does as soon as there is a next one.
func (b *Broker) QuietTime() time.Duration { return b.quietTime }

// SealSetting returns the broker's setting that seals a segment after a time, however little is written. Empty: there is none.
func (b *Broker) SealSetting() string { return b.sealSetting }

// SizeSetting returns the broker's setting for the size at which it seals a topic's segments. Empty: none is known.
func (b *Broker) SizeSetting() string { return b.sizeSetting }

// Bounds reads the broker's own checkpoints. Where a file is missing, nothing may be evicted. Other errors are returned, wrapped.
func (b *Broker) Bounds(read func(name string) ([]byte, error)) (Bounds, error) {
	if b.bounds == nil {
		return unbounded{}, nil
	}
	return b.bounds(read)
}

// CompactedFile returns the name of the file in the root that lists the partitions which the broker compacts, and which it
// replaces by a rename. Their segments are read and written again and again, so none of them may be tiered. Empty: there is none.
func (b *Broker) CompactedFile() string { return b.compactedFile }

// Compacted returns the partitions that CompactedFile lists, in no order.
func (b *Broker) Compacted(read func(name string) ([]byte, error)) ([]Partition, error) {
	if b.compacted == nil {
		return nil, nil
	}
	return b.compacted(read)
}

// unbounded is for brokers without checkpoints that forbid an eviction.
type unbounded struct{}

func (unbounded) Evictable(Partition, uint64) Reason { return "" }

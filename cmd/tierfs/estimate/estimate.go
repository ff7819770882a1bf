// Package estimate predicts what tierfs would keep local and what it would move to the store, from
// log directories that tierfs does not manage yet.
//
// It only reads, takes no lock, needs no privileges and never contacts a store. The broker may be
// running: files that disappear during the scan are left out.
package estimate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup"
)

// Errors of Run; test with errors.Is.
var (
	ErrNotLogDirectory = errors.New("not a log directory")
	ErrManaged         = errors.New("already managed by tierfs")
	ErrOverlap         = errors.New("would be counted twice")
)

// workers is the number of partitions that are read in parallel.
const workers = 16

// Options are the settings that a mount of the directories would have.
type Options struct {
	Layout    layout.Kind // detected if empty
	QuietTime time.Duration
	Rule      func(topic string) retention.Rule
	// EvictsCompacted reports whether a topic is evicted even if it is compacted. It may be nil.
	EvictsCompacted func(topic string) bool
	// Compression returns which segments of a topic are compressed. If it is nil, none are.
	Compression func(topic string) bucket.Mode
	// History returns how long the backup keeps a topic's removed records.
	History func(topic string) time.Duration
	// BackupInterval is 0 without the backup.
	BackupInterval, DeleteGrace time.Duration
	// The requests of a job whose interval is 0 are not counted.
	ManifestInterval, HousekeepingInterval, SweepInterval, RecoveryTestInterval time.Duration
	// AsksKafka is set if the mounts have a connection to Kafka.
	AsksKafka bool
	// ShareGroup returns the group with which a broker of the cluster shares objects, or "" if
	// there is none.
	ShareGroup func(cluster string) string
	// Reserve returns the space that a mount sets aside on a disk of that size.
	Reserve          func(diskSize int64) int64
	CacheSize        int64
	CacheSizePercent int
	DiskHighPercent  int
	FetchBandwidth   int64 // in bytes per second; 0 is no limit
	Now              time.Time
	// Progress receives counts of segments. Calls do not overlap.
	Progress func(done, total int64)
}

// Reason says why bytes stay local. The values are keys in the JSON output.
type Reason string

// The reasons.
const (
	Active     Reason = "active"     // the broker appends to the segment
	Retention  Reason = "retention"  // within the local retention
	Internal   Reason = "internal"   // one of the broker's own topics
	Compacted  Reason = "compacted"  // the log cleaner rewrites the partition
	Rule       Reason = "rule"       // tiered_storage = false
	Indexes    Reason = "indexes"    // all files of a partition other than segments
	Checkpoint Reason = "checkpoint" // above the recovery point or the high watermark
	QuietTime  Reason = "quiet_time" // a generic file that was written recently
	HardLinks  Reason = "hard_links" // evicting the segment would free no space
	ByBroker   Reason = "tiered_by_the_broker"
	Abandoned  Reason = "abandoned" // a deleted, stray or fenced partition
)

// Topic is the prediction for one topic. Bytes are allocated bytes, as du counts them.
type Topic struct {
	Name         string           `json:"name"`
	Replicas     int              `json:"partition_replicas"`
	Segments     int64            `json:"segments"`
	Bytes        int64            `json:"bytes"`
	MoveSegments int64            `json:"move_segments"`
	MoveBytes    int64            `json:"move_bytes"`
	StayBytes    map[Reason]int64 `json:"stay_bytes"`
	Compression  Compression      `json:"compression"`
	// PeakBytes is the most that stays local at the topic's present rate. With AdvisedSegmentMS as its
	// segment.ms, that would be RollSavesBytes less.
	PeakBytes        int64 `json:"peak_bytes"`
	AdvisedSegmentMS int64 `json:"advised_segment_ms,omitempty"`
	RollSavesBytes   int64 `json:"segment_ms_saves_bytes,omitempty"`
}

// Disk is the local space of all directories together, in allocated bytes.
type Disk struct {
	Before   int64 `json:"before_bytes"`
	Moved    int64 `json:"move_bytes"`
	Cache    int64 `json:"cache_bytes"`    // the chunk cache when it is full
	Overhead int64 `json:"overhead_bytes"` // markers and the reserve
	After    int64 `json:"after_bytes"`
	Saved    int64 `json:"saved_bytes"` // negative if tierfs adds more than it moves
	// PeakAfter is a projection of After, with all partitions at their peaks.
	PeakAfter int64 `json:"peak_after_bytes"`
}

// Store is what tierfs would upload: every sealed segment of a tiered partition with its index
// files, including the segments that also stay local.
type Store struct {
	Bytes       int64       `json:"bytes"` // with the configured compression
	Segments    int64       `json:"segments"`
	SharedBytes int64       `json:"shared_bytes"` // not in Bytes: another replica uploads the same segment
	Compression Compression `json:"compression"`
	// HistoryBytes is what backup.history adds to Bytes on average, and TailBytes the backup's packs.
	HistoryBytes int64 `json:"history_bytes"`
	TailBytes    int64 `json:"tail_bytes"`
	// AdoptionTailBytes bounds the packs after the first mount. The backup then also copies the sealed segments
	// that wait for their upload, and a race with the uploads decides how many.
	AdoptionTailBytes int64 `json:"adoption_tail_bytes"`
	// Sharing is set if replicas on other brokers can use the same objects.
	Sharing bool `json:"sharing"`
	// These project the write and list requests, the other requests except cold reads, and the uploads.
	WritesPerMonth      int64 `json:"writes_per_month"`
	ReadsPerMonth       int64 `json:"reads_per_month"`
	UploadBytesPerMonth int64 `json:"upload_bytes_per_month"`
	// These are the parts of the requests that are for manifests, the backup and housekeeping.
	PeriodicWritesPerMonth int64 `json:"periodic_writes_per_month"`
	PeriodicReadsPerMonth  int64 `json:"periodic_reads_per_month"`
}

// Directory is one log directory of a Report.
type Directory struct {
	Path   string      `json:"path"`
	Layout layout.Kind `json:"layout"`
	// IngestRate is the average at which the broker appends to its replicas, without internal topics.
	// ReadRate is the average at which tierfs would read the disk. MergeRate is the part of it for the
	// backup's merges, and the rest is for uploads.
	IngestRate int64 `json:"ingest_bytes_per_second"`
	ReadRate   int64 `json:"read_bytes_per_second"`
	MergeRate  int64 `json:"merge_bytes_per_second,omitempty"`
	// Startup is set for a broker that reads all evicted data when it starts.
	Startup *status.StartupForecast `json:"startup,omitempty"`
}

// Report is the result of Run.
type Report struct {
	Directories []Directory `json:"directories"`
	Brokers     []Broker    `json:"brokers,omitempty"`
	Topics      []Topic     `json:"topics"` // sorted by name
	Disk        Disk        `json:"disk"`
	Store       Store       `json:"store"`
	Warnings    []string    `json:"warnings"`
	// Unreadable has an error for each directory that is missing from the figures.
	Unreadable []string `json:"unreadable"`
}

// Run scans the log directories. It fails if a path is not a log directory that can be estimated.
// Partitions that cannot be read are no error: they are listed in Report.Unreadable.
func Run(ctx context.Context, paths []string, o Options) (*Report, error) {
	dirs, err := scan(ctx, paths, o)
	if err != nil {
		return nil, err
	}
	t := totals{
		Report: Report{Topics: []Topic{}, Warnings: []string{}, Unreadable: []string{}},
		topics: map[string]*Topic{}, stored: map[objectID]bool{}, young: map[string]bool{}, uploads: map[string][]upload{},
		history: map[string]float64{}, rolled: map[string]float64{}, backedUp: map[objectID]bool{},
	}
	t.Directories = describeAll(dirs, o)
	t.Brokers = brokersOf(dirs)
	for _, d := range dirs {
		t.addLogDir(d, o)
		t.addBackup(d, o)
	}
	if err := t.addCompression(ctx, o); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(t.topics)) {
		t.Topics = append(t.Topics, *t.topics[name])
	}
	t.Disk.After = t.Disk.Before - t.Disk.Moved + t.Disk.Cache + t.Disk.Overhead
	t.Disk.Saved = t.Disk.Before - t.Disk.After
	t.addTraffic(dirs, o)
	if young := slices.Sorted(maps.Keys(t.young)); len(young) > 0 {
		t.Warnings = append(t.Warnings, fmt.Sprintf("the peak, the ingest and the traffic may be inaccurate for %s, such as %q: "+
			"its records span too little time to show a rate",
			english.Plural(len(young), "topic", ""), young[0]))
	}
	return &t.Report, nil
}

// scan opens and measures the log directories.
func scan(ctx context.Context, paths []string, o Options) ([]*logDir, error) {
	var dirs []*logDir
	for _, path := range paths {
		d, err := openLogDir(path, o, dirs)
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, d)
	}
	for _, d := range dirs {
		if err := d.walk(ctx, ""); err != nil {
			return nil, err
		}
	}
	return dirs, measureAll(ctx, dirs, o)
}

// measureAll measures all directories that the walk has found.
func measureAll(ctx context.Context, dirs []*logDir, o Options) error {
	var mu sync.Mutex
	var done, total int64
	for _, d := range dirs {
		for _, p := range d.partitions {
			total += int64(len(p.starts))
		}
	}
	var group errgroup.Group
	group.SetLimit(workers)
	for _, d := range dirs {
		for _, p := range d.partitions {
			group.Go(func() error {
				p.err = p.measure(ctx, o)
				mu.Lock()
				defer mu.Unlock()
				done += int64(len(p.starts))
				o.Progress(done, total)
				return ctx.Err()
			})
		}
	}
	return group.Wait()
}

// objectID identifies a segment that replicas can share. tierfs compares a hash of the content;
// equal offsets and an equal size approximate that comparison here.
type objectID struct {
	group       string
	partition   layout.Partition
	start, next uint64
	size        int64
}

// totals builds a Report.
type totals struct {
	Report
	topics   map[string]*Topic
	stored   map[objectID]bool
	segments traffic             // the requests for a month's new segments
	rolled   map[string]float64  // the bytes of those segments, by topic
	periodic traffic             // everything else in a month
	young    map[string]bool     // topics with a partition whose rate is uncertain
	uploads  map[string][]upload // by topic; a shared segment is listed once
	history  map[string]float64  // in uncompressed bytes, by topic
	backedUp map[objectID]bool   // the partitions whose tail and history are counted
}

func (t *totals) addLogDir(d *logDir, o Options) {
	t.Warnings = append(t.Warnings, d.warnings...)
	t.Store.Sharing = t.Store.Sharing || d.group != ""
	var moved, peakBefore, peakAfter int64
	overhead := o.Reserve(d.space.Size)
	for _, p := range d.partitions {
		if p.err != nil {
			t.Unreadable = append(t.Unreadable, fmt.Sprintf("%s: %v", p.fullPath(), p.err))
			continue
		}
		t.Disk.Before += p.bytes
		moved += p.moveBytes
		peakBefore += p.bytes + p.riseWithout
		peakAfter += p.peakBytes()
		overhead += p.overhead
		if p.name.Topic != "" && len(p.segments) > 0 {
			t.addTopic(p, o)
			t.addUploads(p)
		}
	}
	// The cache holds evicted data only, so it cannot outgrow that.
	maxCache := min(o.CacheSize, d.space.Size/100*int64(o.CacheSizePercent))
	cache := min(maxCache, moved)
	t.Disk.PeakAfter += peakAfter + min(maxCache, max(moved, peakBefore-peakAfter)) + overhead
	t.Disk.Moved += moved
	t.Disk.Cache += cache
	t.Disk.Overhead += overhead

	used := d.space.Size - d.space.Free
	limit := (used + d.space.Available) / 100 * int64(o.DiskHighPercent)
	if o.DiskHighPercent < 100 && used-moved+cache+overhead > limit {
		t.Warnings = append(t.Warnings, fmt.Sprintf("%s: the disk would still be more than %d %% full "+
			"(retention.disk_high_percent), so tierfs would also evict segments within the local retention",
			d.path, o.DiskHighPercent))
	}
}

func (t *totals) addTopic(p *partition, o Options) {
	topic := t.topics[p.name.Topic]
	if topic == nil {
		topic = &Topic{Name: p.name.Topic, StayBytes: map[Reason]int64{}}
		t.topics[topic.Name] = topic
	}
	topic.Replicas++
	topic.Segments += int64(len(p.segments))
	topic.Bytes += p.bytes
	topic.MoveSegments += p.moveSegments
	topic.MoveBytes += p.moveBytes
	topic.PeakBytes += p.peakBytes()
	if p.rollSaving > 0 {
		topic.RollSavesBytes += p.rollSaving
		topic.AdvisedSegmentMS = o.Rule(topic.Name).AdvisedRoll().Milliseconds()
	}
	for why, bytes := range p.stay {
		if bytes > 0 {
			topic.StayBytes[why] += bytes
		}
	}
}

func (t *totals) addUploads(p *partition) {
	if p.growth.young && p.growth.rate > 0 {
		t.young[p.name.Topic] = true
	}
	rolls := p.rollsPerMonth()
	if len(p.uploads) == 0 && rolls > 0 { // the first segment is still active
		t.addRolls(p, objectID{group: p.root.group, partition: p.name}, rolls)
	}

	for i, s := range p.uploads {
		id := objectID{p.root.group, p.name, s.start, s.next, s.size}
		if adopted := t.addRolls(p, id, rolls/float64(len(p.uploads))); adopted {
			t.Store.SharedBytes += s.size + s.sidecars
			continue
		}
		t.Store.Segments++
		t.topics[p.name.Topic].Compression.UncompressedBytes += s.size + s.sidecars
		t.uploads[p.name.Topic] = append(t.uploads[p.name.Topic], upload{p, &p.uploads[i]})
	}
}

// addRolls adds the traffic of a month's new segments that are shared like the segment id. It reports
// whether another replica uploads them.
func (t *totals) addRolls(p *partition, id objectID, rolls float64) (adopted bool) {
	switch {
	case t.stored[id]:
		t.segments.add(rolls, traffic{writes: writesFurther, reads: readsFurther})
		return true
	case id.group != "":
		t.stored[id] = true
		t.segments.add(rolls, traffic{writes: writesFirst, reads: readsFirst})
	default:
		t.segments.add(rolls, traffic{writes: writesUnshared, reads: readsUnshared})
	}

	t.rolled[p.name.Topic] += rolls * p.growth.full
	if p.compacted { // the cleaner is assumed to rewrite the log after each roll
		t.rolled[p.name.Topic] += rolls * float64(sizeOf(p.uploads))
	}
	return false
}

// addBackup adds the tails and the history of a log directory. Only one replica uploads a tail.
func (t *totals) addBackup(d *logDir, o Options) {
	if !d.isBackedUp(o) {
		return
	}
	var tails []backup.Growth
	for _, p := range d.partitions {
		id := p.tailID()
		if p.err != nil || !p.uploaded {
			continue
		}
		if !t.backedUp[id] {
			tails = append(tails, p.tail())
			t.Store.AdoptionTailBytes += sizeOf(p.uploads)
		}
		if !t.backedUp[id] || d.group == "" {
			t.history[p.name.Topic] += p.historyBytes(o.History(p.name.Topic), o.DeleteGrace)
		}
		t.backedUp[id] = true
	}
	packs := backup.ForecastPacks(tails, o.BackupInterval)
	t.Store.TailBytes += packs
	t.Store.AdoptionTailBytes += packs
}

// Label returns the reason in human-readable form.
func (r Reason) Label() string { return strings.ReplaceAll(string(r), "_", " ") }

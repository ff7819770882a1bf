package layout

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// The comments in this package name the class in Kafka on which a name or a rule depends.
const (
	recoveryPointFile = "recovery-point-offset-checkpoint" // LogManager
	highWatermarkFile = "replication-offset-checkpoint"    // ReplicaManager
	logStartFile      = "log-start-offset-checkpoint"      // LogManager
	cleanerFile       = "cleaner-offset-checkpoint"        // LogCleanerManager

	futureSuffix  = "-future"
	metadataTopic = "__cluster_metadata"
	maxFileName   = 255 // NAME_MAX of common file systems
)

// kafkaRules describes Kafka 4. Partitions are directories named TOPIC-N in the root of the log
// directory. While a partition moves in from another log directory of the same broker, its copy
// grows in TOPIC-N.UUID-future. Kafka writes the recovery point and the high watermark of that copy
// under the partition's own name (ReplicaManager.checkpointHighWatermarks), and renames the directory
// when the move completes (KIP-113).
//
// Below the recovery point, where the evicted segments are, Kafka's startup
// reads only the beginning of an open transaction, which package volume finds in the producer snapshots.
// See LogLoader.recoverLog and UnifiedLog.maybeIncrementFirstUnstableOffset.
var kafkaRules = Broker{
	kind:     Kafka,
	name:     "Kafka",
	format:   segment.Kafka,
	classify: classifyKafka,

	ownsRoot: func(names []string, _ func(string) []string) bool { return slices.ContainsFunc(names, isKafkaRootFile) },
	ownsDirectory: func(dir string, names []string) bool {
		return isKafkaPartition(dir) && slices.ContainsFunc(names, isKafkaPartitionFile)
	},
	mayOwnDirectory: isKafkaPartition,
	rootOf: func(path string) (string, bool) {
		p, _ := classifyKafka(filepath.Base(path))
		return filepath.Dir(path), p.Topic != ""
	},
	contents:    []string{kafka.MetaFile, "TOPIC-PARTITION directories"},
	rootSetting: "log.dirs",
	manyRoots:   true,
	unmountedErrors: []string{
		"AccessDeniedException: %s/" + kafka.MetaFile,
		"Found directory ... is not in the form of topic-partition",
	},
	// Without recovery points, the next startup would read every segment from its beginning
	// (LogLoader.recoverLog).
	emptiedFile:  recoveryPointFile,
	emptyContent: "0\n0\n",

	sidecarSuffixes: []string{".index", ".timeindex", ".txnindex", ".snapshot"},
	indexSuffix:     ".index",
	disqualifies:    disqualifiesKafka,
	readsTopic:      kafkaReadsTopic,
	moving:          func(path string) bool { return strings.HasSuffix(path, futureSuffix) },

	segmentMetadata: kafkaSegmentMetadata,
	partitionFiles:  kafkaPartitionFiles,
	rootFiles: []string{kafka.MetaFile, recoveryPointFile, highWatermarkFile, logStartFile, cleanerFile,
		metadataTopic + "-0/quorum-state"}, // shows whether the node is a voting controller
	cluster:       kafkaCluster,
	sealSetting:   "segment.ms",
	sizeSetting:   "segment.bytes",
	bounds:        readKafkaBounds,
	compactedFile: cleanerFile,

	fetchTimeout: 20 * time.Second,
	maxBlocked:   func(int) int { return 4 },
	// A consumer receives up to 1 MiB, starting at the batch whose header the broker has read.
	// The first fetch also covers the consumer's second one.
	firstFetch:    2 << 20,
	firstResponse: 1 << 20,
	readsOneByOne: true,
	firstTopic:    metadataTopic,
	// Kafka writes the high watermarks of the partitions that it serves every few seconds, even
	// when idle (ReplicaManager.startHighWatermarkCheckPointThread). A broker whose startup fails or is
	// interrupted serves no partition.
	servingFile:   highWatermarkFile,
	givesUp:       kafkaGivesUp,
	servesClients: kafkaServesClients,
	checksSends:   kafkaChecksSends,
}

// isKafkaRootFile reports whether only Kafka creates a file of this name in the root of a log
// directory.
func isKafkaRootFile(name string) bool {
	switch name {
	case kafka.MetaFile, kafka.CleanShutdownFile, recoveryPointFile, highWatermarkFile, logStartFile, cleanerFile:
		return true
	}
	return false
}

// isKafkaPartitionFile reports whether only Kafka creates a file of this name in a partition
// directory.
func isKafkaPartitionFile(name string) bool {
	return name == partitionMetadataFile || name == leaderEpochFile
}

func isKafkaPartition(name string) bool {
	_, ok := kafkaPartition(name)
	return ok
}

func classifyKafka(path string) (Partition, Reason) {
	if isRoot(path) || strings.Contains(path, "/") {
		return Partition{}, NotPartition
	}
	name := path
	excluded := Reason("")
	future := strings.HasSuffix(path, futureSuffix)
	switch {
	case strings.HasSuffix(path, "-delete"):
		excluded = Deleted
	case strings.HasSuffix(path, "-stray"):
		excluded = Stray
	case future && len(path) == maxFileName:
		excluded = Future // Kafka may have truncated the topic name
	}
	if excluded != "" || future {
		// The name is TOPIC-N.UUID-delete or similar. Kafka truncates the topic name if the
		// directory name would be too long (LocalLog.logDirNameWithSuffixCappedLength).
		name = path[:max(0, strings.LastIndexByte(path, '.'))]
	}
	p, ok := kafkaPartition(name)
	switch {
	case excluded != "":
		return p, excluded
	case !ok && future:
		return p, Future
	case !ok:
		return Partition{}, NotPartition
	case internalTopic(p.Topic):
		return p, InternalTopic
	}
	return p, ""
}

// kafkaPartition splits TOPIC-N at its last dash, as LocalLog.parseTopicPartitionName does.
func kafkaPartition(name string) (Partition, bool) {
	dash := strings.LastIndexByte(name, '-')
	if dash < 0 || !kafka.ValidTopic(name[:dash]) || !kafka.ValidPartition(name[dash+1:]) {
		return Partition{}, false
	}
	return Partition{Topic: name[:dash], Number: name[dash+1:]}, true
}

// internalTopic reports whether Kafka itself reads or rewrites the records of a topic, or needs
// them at startup. These are Topic.INTERNAL_TOPICS and the metadata log.
func internalTopic(topic string) bool {
	switch topic {
	case metadataTopic, "__consumer_offsets", "__transaction_state", "__share_group_state", "__mirror_state":
		return true
	}
	return false
}

// kafkaReadsTopic reports whether a component inside the broker consumes a topic to load its state:
// Kafka's own tiered storage (KIP-405), or Confluent Platform's tiered storage, cluster links,
// authorization, license and balancer. Confluent's metrics and Control Center topics are ordinary topics.
func kafkaReadsTopic(topic string) bool {
	switch topic {
	case "__remote_log_metadata", "_confluent-tier-state", "_confluent-link-metadata",
		"_confluent-metadata-auth", "_confluent-command", "_confluent-license":
		return true
	}
	return strings.HasPrefix(topic, "_confluent_balancer_")
}

// disqualifiesKafka recognizes the files that Kafka's log cleaner creates (LocalLog.replaceSegments).
func disqualifiesKafka(name string) Reason {
	_, suffix, ok := segment.ParseBaseOffset(name)
	if ok && (strings.HasSuffix(suffix, ".cleaned") || strings.HasSuffix(suffix, ".swap")) {
		return Compaction
	}
	return ""
}

// IsSwap reports whether Kafka's log cleaner gives a file this name while it replaces segments.
func IsSwap(name string) bool {
	return strings.HasSuffix(name, ".swap") && disqualifiesKafka(name) != ""
}

// IgnoreCompaction returns bounds that treat a compacted partition like any other.
func IgnoreCompaction(bounds Bounds) Bounds {
	if b, ok := bounds.(kafkaBounds); ok {
		b.cleaned = Checkpoint{}
		return b
	}
	return bounds
}

func readKafkaBounds(read ReadCheckpoint) (Bounds, error) {
	recovery, err := read(recoveryPointFile)
	if err != nil {
		return nil, err
	}
	watermark, err := read(highWatermarkFile)
	if err != nil {
		return nil, err
	}
	cleaned, err := read(cleanerFile)
	if err != nil {
		return nil, err
	}
	return kafkaBounds{recovery: recovery, watermark: watermark, cleaned: cleaned}, nil
}

// kafkaBounds contains the checkpoints that limit eviction. A missing offset counts as 0.
//
// After each pass, the log cleaner lists every existing partition that it has ever cleaned in this log
// directory, even if retention also deletes old segments of it. See LogCleanerManager.updateCheckpoints.
type kafkaBounds struct{ recovery, watermark, cleaned Checkpoint }

func (b kafkaBounds) Evictable(p Partition, created time.Time, next uint64) Reason {
	_, compacted := b.cleaned.Offsets[p] // even an outdated entry, because it only keeps segments local
	switch {
	case compacted:
		return Compaction
	case !b.recovery.Reaches(p, created, next):
		return RecoveryPoint
	case !b.watermark.Reaches(p, created, next):
		return HighWatermark
	}
	return ""
}

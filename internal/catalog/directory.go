package catalog

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// directory is a partition directory that a volume has or had.
type directory struct {
	inc     marker.Incarnation // zero if nothing of it is known to be uploaded
	topicID string             // empty if only its manifest or its objects can tell
	at      stamp              // of the manifest that this entry comes from
	// current is set if the volume had the directory at the time of its newest manifest, or has
	// created it since.
	current bool
	future  bool // the partition is moving here from another log directory
	stray   bool // the broker has set it aside
	earlier bool // it belonged to an earlier volume of the name
	// indexed is when the volume's tail index last saw a directory of this name and topic, by the
	// writer's clock.
	indexed time.Time
	// removal is set if a final manifest describes the directory; see addRemovedReplicas.
	removal *removal

	// shared is the key prefix of the directory's shared objects, if they were found without a
	// manifest.
	shared string

	manifestEntry
}

// manifestEntry is what a volume's own manifest says about a directory.
type manifestEntry struct {
	listed   bool
	state    *report // nil in manifests of the old format
	logStart uint64  // 0 if it is not known to be above the first segment's base offset
	// checkpointed is the entry in Kafka's checkpoint of log start offsets, or nil. Kafka writes one
	// if the offset is inside a segment, or if the topic uses Kafka's own remote storage.
	checkpointed *uint64
	watermark    uint64
	active       uint64 // the base offset of the last segment, or 0
	cleaned      uint64 // from the log cleaner's checkpoint
}

// partitionName returns the name that a directory has on every replica. It is "" for a directory
// that is not a tiered partition of Kafka or Iggy, or is being deleted. Iggy's names are whole
// paths.
func partitionName(path string) (name string, future, stray bool) {
	if iggy, _ := iggyPath(path); iggy {
		return path, false, false
	}
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return "", false, false
	}
	p, reason := kafka.Classify(path)
	excluded := reason != "" && reason != layout.Stray
	if p.Topic == "" || excluded {
		return "", false, false
	}
	name = p.Topic + "-" + p.Number
	return name, reason == "" && name != path, reason == layout.Stray
}

// add records a directory under its partition's name.
func (v *Volume) add(path string, d *directory) {
	var name string
	name, d.future, d.stray = partitionName(path)
	if name == "" {
		return
	}
	v.hasRemoteStorage = v.hasRemoteStorage || TopicOf(name) == RemoteLogMetadata
	if v.omit(name, d.topicID, d.inc) {
		return
	}
	dirs := append(v.dirs[name], d)
	order := func(a, b *directory) int {
		return cmp.Or(
			rank(a.current, b.current),
			rank(!a.stray, !b.stray),
			b.at.compare(a.at),
			rank(a == d, b == d),
			compareIncarnations(a.inc, b.inc),
		)
	}
	slices.SortFunc(dirs, order)
	if len(dirs) > 1 && dirs[1].current && !dirs[1].stray { // a log directory has each partition once
		newer, older := dirs[0], dirs[1]
		older.current = false
		if older.listed && older.topicID == newer.topicID && older.topicID != "" {
			newer.manifestEntry = older.manifestEntry
		}
		slices.SortFunc(dirs, order)
	}
	v.dirs[name] = dirs
}

// OtherTopic returns the topic id with which the volume's own manifest lists a partition, if that differs
// from topicID, and otherwise "". An empty topicID stands for the topic that the volume had last.
func (v *Volume) OtherTopic(partition, topicID string) string {
	dirs := v.dirs[partition]
	i := slices.IndexFunc(dirs, func(d *directory) bool { return d.listed && !d.stray })
	if i < 0 {
		return ""
	}
	topicID = cmp.Or(topicID, dirs[0].topicID)
	if topicID == "" || topicID == dirs[i].topicID {
		return ""
	}
	return dirs[i].topicID
}

// rank orders true before false.
func rank(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// addListed records the directories that the volume's own manifest lists.
func (v *Volume) addListed(m *bucket.VolumeManifest) {
	v.Files = m.Files
	v.Unknown = m.Unknown
	v.FileMode = m.FileMode
	v.Layout = m.Layout
	if m.Layout == layout.Iggy {
		v.logs = m.Logs
	}
	if m.Logs != nil && len(m.Logs)+len(m.Partitions) == 0 {
		return
	}
	starts := checkpoint(m.Files[bucket.LogStartFile])
	watermarks := checkpoint(m.Files[bucket.WatermarkFile])
	cleaned := checkpoint(m.Files[cleanerFile])
	dirs := map[string]*directory{}
	for path, state := range m.Logs {
		r := &report{at: v.manifestStamp, start: state.Start, startSeen: state.StartSeen, epochs: epochsIn(state.Files), compacted: state.Compacted}
		dirs[path] = &directory{topicID: topicIn(state.Files), manifestEntry: manifestEntry{state: r, active: state.Active}}
	}
	for id, path := range m.Partitions {
		if dirs[path] == nil {
			dirs[path] = &directory{}
		}
		dirs[path].inc, _ = marker.ParseIncarnation(id) // a damaged id names no manifest
	}
	for path, d := range dirs {
		d.at = v.manifestStamp
		d.current = true
		d.listed = true
		if name, _, stray := partitionName(path); !stray {
			d.logStart, d.watermark = starts[name], watermarks[name]
			if _, ok := starts[name]; ok {
				d.checkpointed = new(starts[name])
			}
			d.cleaned = cleaned[name]
		}
		if _, fenced := iggyPath(path); fenced {
			v.fenced = append(v.fenced, path)
		}
		v.add(path, d)
	}
	if m.Logs != nil {
		return
	}
	v.checkpointOnly = map[string]bool{}
	for name := range watermarks {
		if len(v.dirs[name]) == 0 && v.scope.has(name) {
			v.checkpointOnly[name] = true
		}
	}
}

// checkpoint parses one of Kafka's offset checkpoints, by partition name. It returns no entries for
// a damaged checkpoint.
func checkpoint(content []byte) map[string]uint64 {
	parsed, _ := layout.ParseCheckpoint(content)
	out := make(map[string]uint64, len(parsed))
	for p, offset := range parsed {
		out[p.Topic+"-"+p.Number] = offset
	}
	return out
}

// topicIn returns the topic id among a partition's small files, or "".
func topicIn(files map[string][]byte) string { return kafka.TopicID(files[bucket.TopicFile]) }

// epochsIn returns the leader epochs among a partition's small files, or nil.
func epochsIn(files map[string][]byte) kafka.Epochs {
	epochs, _ := kafka.ParseEpochs(files[bucket.LeaderEpochFile]) // the batches have the same epochs
	return epochs
}

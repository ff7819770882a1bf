package catalogtest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/marker"
)

// Cluster is the cluster id of all replicas, and TopicID the id of their topic.
const (
	Cluster = "C"
	TopicID = "AAAAAAAAAAAAAAAAAAAAAQ"
)

// Replica writes the objects of one broker's volume.
type Replica struct {
	Name  string
	Owner bucket.Owner
	// Private is set if the volume shares no objects.
	Private bool
	// Topic is the topic id of the partitions that are added from now on.
	Topic string
	// Files are the broker's files in the root.
	Files map[string][]byte
	Logs  map[string]*Log // by the path of the directory
	// Erasure goes into the tail index. If it is nil, the index is like one of 0.9.0.
	Erasure *tail.Erasure

	b    *Bucket
	node int

	backupState tail.State
}

// Log is a replica's partition.
type Log struct {
	// Start is the base offset of its first segment, and Active that of its last one, or 0.
	Start, Active uint64
	// Epochs are pairs of a leader epoch and its first offset.
	Epochs  [][2]uint64
	Markers bucket.Markers
	// Contiguous is set if the replica has no other segments between the uploaded ones.
	Contiguous bool
	// RemoteStorage is set for a topic of Kafka's own tiered storage, whose epochs Remove does not trim.
	RemoteStorage bool
	// Compacted is set if the log cleaner works on the log.
	Compacted bool
	// Cleaner is written to the manifest as it is.
	Cleaner *bucket.CleanerProgress
	// Sparse marks the following uploads as segments from which offsets are missing.
	Sparse bool
	// Snapshot is the producer snapshot after the last segment; it may be nil.
	Snapshot []byte
	// Pieces has the batches of each piece that [Replica.Backup] stores.
	Pieces [][]byte
	// Final is [tail.Partition.Final].
	Final bool
	// TailFrom is [tailtest.Partition.From].
	TailFrom uint64
	// SourceEnd is [bucket.Registration.SourceEnd] of the attached segments.
	SourceEnd uint64

	r     *Replica
	topic string
	inc   marker.Incarnation
	reg   bucket.Registration

	attached map[string]bucket.Registration // see [Log.Attach]
	emptied  map[uint64]uint64              // the next base offset of each empty segment, by its own
}

// Replica claims a volume for a node. heartbeat is the age of the last heartbeat.
func (b *Bucket) Replica(name string, node int, heartbeat time.Duration) *Replica {
	r := &Replica{Name: name, Topic: TopicID, Logs: map[string]*Log{}, b: b, node: node}
	meta := fmt.Sprintf("cluster.id=%s directory.id=%s node.id=%d", Cluster, name, node)
	r.Owner = bucket.Owner{Volume: fmt.Sprintf("%x", xxh3.HashString128(name).Bytes()), Epoch: 1, Nonce: "n", WritesHeartbeats: true, Broker: meta}
	r.Files = map[string][]byte{"meta.properties": []byte(strings.ReplaceAll(meta, " ", "\n"))}
	r.Claim(heartbeat)
	return r
}

// Claim stores the owner object and a heartbeat of the given age.
func (r *Replica) Claim(heartbeat time.Duration) {
	objects := map[string][]byte{
		bucket.OwnerKey(Prefix, r.Name):        r.b.must(json.Marshal(r.Owner)),
		bucket.HeartbeatKey(Prefix, r.Name, 1): []byte("{}"),
	}
	for key, content := range objects {
		r.b.Object(key, content, nil)
		r.b.Touch(key, time.Now().Add(-heartbeat))
	}
}

// Log adds a partition with these epochs, or with epoch 0 alone.
func (r *Replica) Log(path string, epochs ...[2]uint64) *Log {
	if len(epochs) == 0 {
		epochs = [][2]uint64{{0, 0}}
	}
	l := &Log{Epochs: epochs, r: r, topic: r.Topic, inc: marker.NewIncarnation(), emptied: map[uint64]uint64{}}
	l.reg = bucket.Registration{Prefix: bucket.PartitionKey(Prefix, r.Name, path, l.inc), Path: path, Layout: layout.Kafka}
	if name, _, _ := strings.Cut(path, "."); !r.Private {
		l.reg.Shared = bucket.SharedKey(Prefix, Cluster, name)
	}
	r.Logs[path] = l
	return l
}

// Upload uploads or adopts the segments between consecutive base offsets.
func (l *Log) Upload(bounds ...uint64) *Log {
	for i := range len(bounds) - 1 {
		l.Store(bounds[i], bounds[i+1]-1, l.Batches(bounds[i], bounds[i+1]), nil)
	}
	return l
}

// Emptied adds a sealed segment without data.
func (l *Log) Emptied(start, next uint64) *Log {
	l.emptied[start] = next
	return l
}

// Unverified uploads a segment that has failed verification. Such an upload is always private.
func (l *Log) Unverified(start, next uint64, content []byte) *Log {
	l.store(marker.FlagBlockChecksums, start, next-1, content, nil)
	return l
}

// Batches returns the batches from one offset to before another. Each batch has one record, which
// depends on its offset, its epoch and the topic.
func (l *Log) Batches(from, next uint64) (content []byte) {
	for offset := from; offset < next; offset++ {
		epoch := l.Epochs[0][0]
		for _, e := range l.Epochs {
			if e[1] <= offset {
				epoch = e[0]
			}
		}
		value := fmt.Append(nil, l.topic, offset, epoch)
		batch := segmenttest.KafkaBatch(offset, segmenttest.Time(offset), [][]byte{value})
		binary.BigEndian.PutUint32(batch[12:], uint32(epoch))
		content = append(content, batch...)
	}
	return content
}

// Store uploads a segment with the given sidecar files; the indexes are empty by default. If the
// same bytes were uploaded before and that object still exists, Store adopts it instead.
func (l *Log) Store(start, end uint64, content []byte, files map[string][]byte) marker.Marker {
	return l.store(0, start, end, content, files)
}

func (l *Log) store(flags uint16, start, end uint64, content []byte, files map[string][]byte) marker.Marker {
	b := l.r.b
	rec := marker.Marker{
		Flags: flags | marker.FlagSidecar, Start: start, End: end, Size: int64(len(content)),
		Incarnation: l.inc, UploadID: marker.NewUploadID(), LogHash: xxh3.Hash128(content).Bytes(),
	}
	if !l.r.Private && flags&marker.FlagBlockChecksums == 0 {
		rec.Flags |= marker.FlagShared
		rec.RefID = marker.NewRefID()
		folder := l.reg.Folder(rec)
		if _, there := b.Bytes(folder.Upload(b.uploads[folder]).Log()); there {
			rec.UploadID = b.uploads[folder]
		}
		b.uploads[folder] = rec.UploadID
		referrer := fmt.Appendf(nil, `{"volume":"%s/%s"}`, Prefix, l.r.Name)
		b.Object(bucket.Stem(l.reg.Stem(rec)).Ref(rec.RefID), referrer, nil)
	}
	l.Markers = append(l.Markers, rec)
	if _, there := b.Bytes(l.Key(rec, bucket.LogSuffix)); there {
		return rec
	}
	var sidecars []remote.SidecarFile
	for _, suffix := range append([]string{".index", ".timeindex"}, slices.Sorted(maps.Keys(files))...) {
		if !slices.ContainsFunc(sidecars, func(f remote.SidecarFile) bool { return f.Suffix == suffix }) {
			data := files[suffix]
			file := remote.SidecarFile{Suffix: suffix, Size: int64(len(data)), R: bytes.NewReader(data)}
			sidecars = append(sidecars, file)
		}
	}
	object, size, err := remote.NewSidecar(sidecars)
	b.Object(l.Key(rec, bucket.SidecarSuffix), b.must(io.ReadAll(io.NewSectionReader(object, 0, size))), nil)
	b.must(nil, err)
	metadata := MetadataOf(rec)
	maps.Copy(metadata, b.Metadata)
	kafka, _ := layout.Find(layout.Kafka, 0)
	readFile := func(name string) ([]byte, error) { return l.files()[name], nil }
	maps.Copy(metadata, kafka.SegmentMetadata(readFile, start, end))
	if l.Sparse {
		metadata[bucket.CompactedKey] = bucket.CompactedSparse
	}
	b.Object(l.Key(rec, bucket.LogSuffix), content, metadata)
	return rec
}

// Key returns the key of rec's object with the given suffix.
func (l *Log) Key(rec marker.Marker, suffix string) string { return l.reg.Key(rec, suffix) }

func (l *Log) files() map[string][]byte {
	epochs := fmt.Appendf(nil, "0\n%d\n", len(l.Epochs))
	for _, e := range l.Epochs {
		epochs = fmt.Appendf(epochs, "%d %d\n", e[0], e[1])
	}
	return map[string][]byte{"partition.metadata": []byte("version: 0\ntopic_id: " + l.topic), "leader-epoch-checkpoint": epochs}
}

// PutManifests stores the volume's manifests. They leave out the segments below each log's Start.
func (r *Replica) PutManifests() {
	volume := r.putPartitionManifests()
	r.b.Object(bucket.VolumeManifestKey(Prefix, r.Name), r.b.must(bucket.EncodeManifest(volume)), nil)
}

// putPartitionManifests returns the volume's own manifest, and stores the others.
func (r *Replica) putPartitionManifests() bucket.VolumeManifest {
	volume := bucket.VolumeManifest{Written: time.Now(), Volume: r.Owner.Volume, Partitions: map[string]string{}, Logs: map[string]bucket.LogState{}, Files: r.Files}
	volume.Home = bucket.JoinKey(Prefix, r.Name)
	for path, l := range r.Logs {
		volume.Logs[path] = bucket.LogState{Start: l.Start, Active: l.Active, Files: l.files()}
		m := bucket.Manifest{
			Written: volume.Written, Path: path, Incarnation: l.inc.String(), Registry: l.registry(), Next: l.Start, Files: l.files(),
			Records: slices.DeleteFunc(slices.Clone(l.Markers), func(rec marker.Marker) bool {
				return rec.Start < l.Start
			}),
		}
		m.Compacted = l.Compacted
		m.Cleaner = l.Cleaner
		if len(m.Records) == 0 {
			continue
		}
		m.Empty = slices.Sorted(maps.Keys(l.emptied))
		m.Next = max(m.Next, l.emptied[m.Next])
		for _, rec := range m.Records {
			if rec.Start == m.Next || l.Contiguous {
				m.Next = max(rec.End+1, l.emptied[rec.End+1])
			}
		}
		if l.Snapshot != nil {
			m.Files[fmt.Sprintf("%020d.snapshot", m.Next)] = l.Snapshot
		}
		volume.Partitions[m.Incarnation] = path
		r.b.Object(bucket.ManifestKey(Prefix, r.Name, l.inc), r.b.must(bucket.EncodeManifest(m)), nil)
	}
	return volume
}

package source

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// Manifest is what the store has of one partition: enough to make its directory anew. The owner of the volume
// writes it now and then. It is derived from the records, which are the truth while the volume lives.
type Manifest struct {
	Written     time.Time   `json:"written"` // by the clock of the writer's machine
	Path        string      `json:"path"`    // of the directory now, from the volume's root
	Layout      layout.Kind `json:"layout"`
	Incarnation string      `json:"incarnation"` // the directory's own
	// Registry has the incarnations that the records name, which say where the objects are.
	Registry map[string]Registration `json:"registry"`
	// Records are those of all segments that are in the store, ascending by start offset.
	Records Records `json:"records"`
	// Empty are the start offsets of the sealed segments without a byte, which have no object. They are ascending.
	Empty []uint64 `json:"empty,omitempty"`
	// Next is the offset that follows the last segment up to which all are in the store.
	Next uint64 `json:"next"`
	// Files are the broker's small files in the directory, by their names: of Kafka partition.metadata,
	// leader-epoch-checkpoint, and the snapshot of the offset Next.
	Files map[string][]byte `json:"files,omitempty"`
}

// VolumeManifest is what the store has of a volume, beside its partitions.
type VolumeManifest struct {
	Written time.Time `json:"written"`
	Volume  string    `json:"volume"` // its id
	// Home begins the volume's keys, which tells a copy of the bucket from the original. It is empty in
	// manifests of the released versions.
	Home   string      `json:"home,omitempty"`
	Layout layout.Kind `json:"layout"`
	// Partitions are the paths of the partitions that have a [Manifest], by their incarnations.
	Partitions map[string]string `json:"partitions"`
	// Logs has every tiered partition by its path, including those with nothing in the store. It is
	// nil in manifests of the released versions.
	Logs map[string]LogState `json:"logs,omitzero"`
	// Files are the broker's small files in the root, by their paths: Kafka's meta.properties and
	// checkpoints, or Iggy's metadata directory.
	Files map[string][]byte `json:"files,omitempty"`
}

// LogState is where a replica's log begins and which history it has. It outlives the partition's
// [Manifest], which is deleted with the last uploaded segment: without it, another replica's stale
// manifest would bring the deleted records back.
type LogState struct {
	Start uint64 `json:"start"` // base offset of the first segment
	// Files are Kafka's partition.metadata and leader-epoch-checkpoint, or Iggy's purge.gen, anchors and
	// consumer offsets.
	Files map[string][]byte `json:"files,omitempty"`

	// Of Iggy only:

	Active uint64 `json:"active,omitempty"` // base offset of the last segment
	// FirstTimestamp is that of the first readable segment, in microseconds; 0 if there is none.
	FirstTimestamp int64 `json:"first_timestamp,omitempty"`
}

// Kafka's files that manifests carry.
const (
	MetaFile      = "meta.properties"
	WatermarkFile = "replication-offset-checkpoint"
	LogStartFile  = "log-start-offset-checkpoint"

	TopicFile       = "partition.metadata"
	LeaderEpochFile = "leader-epoch-checkpoint"
)

// Records are written as their markers, one after the other.
type Records []marker.Record

func (r Records) MarshalJSON() ([]byte, error) {
	b := make([]byte, 0, len(r)*marker.Size)
	for _, rec := range r {
		one := rec.Marshal()
		b = append(b, one[:]...)
	}
	return json.Marshal(b)
}

func (r *Records) UnmarshalJSON(raw []byte) error {
	var b []byte
	if err := json.Unmarshal(raw, &b); err != nil {
		return err
	}
	*r = make(Records, 0, len(b)/marker.Size)
	for len(b) > 0 {
		rec, err := marker.Parse(b[:min(len(b), marker.Size)])
		if err != nil {
			return fmt.Errorf("marker %d: %w", len(*r), err)
		}
		*r, b = append(*r, rec), b[marker.Size:]
	}
	return nil
}

// ManifestKey is the key of the manifest of a volume's partition, which goes by its incarnation.
func ManifestKey(prefix, volume string, inc marker.Incarnation) string {
	return JoinKey(prefix, volume, StateDir, "manifest-"+inc.String())
}

// VolumeManifestKey is the key of a volume's own manifest.
func VolumeManifestKey(prefix, volume string) string {
	return JoinKey(prefix, volume, StateDir, "manifest")
}

// ErrManifest: what was read is no whole manifest.
var ErrManifest = errors.New("corrupt or truncated manifest")

// ErrNewerManifest: a later version of tierfs wrote the manifest, in a form that this one does not know.
var ErrNewerManifest = errors.New("the manifest was written by a later version of tierfs")

const (
	manifestVersion = 1
	maxManifest     = 1 << 30 // bytes before compression: some 6 million records
)

// versioned is a manifest as it is stored: JSON, compressed by gzip, whose checksum proves it.
type versioned struct {
	Version int             `json:"version"`
	Content json.RawMessage `json:"content"`
}

// EncodeManifest returns the object of a [Manifest] or a [VolumeManifest].
func EncodeManifest[M Manifest | VolumeManifest](m M) ([]byte, error) {
	content, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if err := json.NewEncoder(w).Encode(versioned{manifestVersion, content}); err != nil {
		return nil, err
	}
	err = w.Close()
	return out.Bytes(), err
}

// DecodeManifest undoes EncodeManifest. It fails with ErrManifest or ErrNewerManifest.
func DecodeManifest[M Manifest | VolumeManifest](b []byte) (m M, err error) {
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return m, fmt.Errorf("%w: %w", ErrManifest, err)
	}
	plain, err := io.ReadAll(io.LimitReader(r, maxManifest+1))
	if err == nil && len(plain) > maxManifest {
		err = errors.New("too large")
	}
	var v versioned
	if err == nil {
		err = json.Unmarshal(plain, &v)
	}
	switch {
	case err != nil:
		return m, fmt.Errorf("%w: %w", ErrManifest, err)
	case v.Version > manifestVersion:
		return m, ErrNewerManifest
	}
	if err := json.Unmarshal(v.Content, &m); err != nil {
		return m, fmt.Errorf("%w: %w", ErrManifest, err)
	}
	return m, nil
}

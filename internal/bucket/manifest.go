package bucket

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Manifest describes the uploaded segments of one partition, in enough detail to rebuild its
// directory. The volume's owner writes it to the store periodically. It is derived from the
// markers, which remain authoritative while the volume exists.
type Manifest struct {
	Written     time.Time   `json:"written"` // by the writer's clock
	Path        string      `json:"path"`    // current path of the directory, relative to the volume's root
	Layout      layout.Kind `json:"layout"`
	Incarnation string      `json:"incarnation"` // of the directory itself
	// Registry contains the registry entries of the incarnations in Records. They locate the
	// objects.
	Registry map[string]Registration `json:"registry"`
	// Records are the markers of all uploaded segments, in ascending order of base offset.
	Records Markers `json:"records"`
	// Empty lists the base offsets of the empty sealed segments in ascending order. These segments
	// have no object.
	Empty []uint64 `json:"empty,omitempty"`
	// Next is the offset that follows the last segment up to which all segments are uploaded.
	Next uint64 `json:"next"`
	// Compacted is set for a compacted log. Offsets below Next that no record covers were removed by
	// the log cleaner, and the segments must not be combined with those of another manifest.
	Compacted bool `json:"compacted,omitempty"`
	// Cleaner is nil unless Compacted is set and the writer has recorded it.
	Cleaner *CleanerProgress `json:"cleaner,omitempty"`
	// Files contains the broker's small files in the directory, by name. For Kafka these are
	// partition.metadata, leader-epoch-checkpoint, and the producer snapshot at the offset Next.
	Files map[string][]byte `json:"files,omitempty"`
	// SnapshotOmitted is set if Files lacks the producer snapshot because it is too large or unreadable.
	SnapshotOmitted bool `json:"snapshot_omitted,omitempty"`
}

// Attached reports whether the manifest has a registry entry with a [Registration.Shift].
func (m *Manifest) Attached() bool {
	for _, reg := range m.Registry {
		if reg.Shift != 0 {
			return true
		}
	}
	return false
}

// VolumeManifest describes a volume as a whole, and lists its partitions.
type VolumeManifest struct {
	Written time.Time `json:"written"`
	Volume  string    `json:"volume"` // the volume's id
	// Home is the volume's key prefix, which distinguishes a copy of the bucket from the original.
	// It is empty if the writer did not record it.
	Home   string      `json:"home,omitempty"`
	Layout layout.Kind `json:"layout"`
	// Partitions maps the incarnation of each partition that has a [Manifest] to its path.
	Partitions map[string]string `json:"partitions"`
	// Logs contains every tiered partition by path, including partitions with nothing in the store.
	// It is nil if the writer did not record it.
	Logs map[string]LogState `json:"logs,omitzero"`
	// Files contains the broker's small files in the root, by path. These are Kafka's
	// meta.properties and checkpoints, or Iggy's metadata directory.
	Files map[string][]byte `json:"files,omitempty"`
	// Unknown contains the files for which tierfs has no rule, by the path of their partition, or "."
	// for all others. It is nil if the writer did not record it.
	Unknown map[string]UnknownFiles `json:"unknown,omitzero"`
	// FileMode has the permission bits that the broker gives its files. It is 0 if the writer did not
	// record it.
	FileMode uint32 `json:"file_mode,omitempty"`
	// AttachedCopies is set if the volume has copies of attached segments under its own keys.
	// Partitions does not list their incarnations, so tierfs 0.2.0 would leave them out of a restore
	// without reading their partition's manifest, and the restored volume would sweep them.
	AttachedCopies bool `json:"attached_copies,omitempty"`
}

// UnknownFiles maps relative paths to files. The path DIR/* stands for several omitted files.
type UnknownFiles map[string]UnknownFile

// An UnknownFile is the copy of a file, or the reason why there is none.
type UnknownFile struct {
	Content []byte `json:"content,omitempty"`
	Mode    uint32 `json:"mode,omitempty"` // the permission bits
	Omitted string `json:"omitted,omitempty"`
}

// LogState is where a replica's log begins and which lineage it has. It outlives the partition's
// [Manifest], which is deleted with the last uploaded segment: without it, another replica's stale
// manifest would bring the deleted records back.
type LogState struct {
	Start uint64 `json:"start"` // base offset of the first segment
	// StartSeen is when the writer first saw this Start, by its own clock. It is zero if Start is 0,
	// or if the writer did not record it.
	StartSeen time.Time `json:"start_seen,omitzero"`
	// Files are Kafka's partition.metadata and leader-epoch-checkpoint, or Iggy's anchors
	// and consumer offsets.
	Files map[string][]byte `json:"files,omitempty"`

	// Compacted is as in [Manifest].
	Compacted bool `json:"compacted,omitempty"`

	// Active is the base offset of the last segment, or 0 if the writer did not record it.
	Active uint64 `json:"active,omitempty"`
	// Segments is the number of segments of a Kafka log, or 0 if the writer did not record it.
	Segments int `json:"segments,omitempty"`
	// FirstTimestamp is the first timestamp of the first readable segment, in microseconds, or 0 if
	// there is no such segment. It is set only for Iggy.
	FirstTimestamp int64 `json:"first_timestamp,omitempty"`
	// OneReplica is set if Iggy keeps the partition on no other node.
	OneReplica bool `json:"one_replica,omitempty"`
	// TieredByBroker is set if Iggy uploads and evicts the partition's segments itself.
	TieredByBroker bool `json:"tiered_by_broker,omitempty"`
}

// These are the names of the Kafka files that manifests contain.
const (
	MetaFile      = "meta.properties"
	QuorumFile    = "__cluster_metadata-0/quorum-state"
	WatermarkFile = "replication-offset-checkpoint"
	LogStartFile  = "log-start-offset-checkpoint"

	TopicFile       = "partition.metadata"
	LeaderEpochFile = "leader-epoch-checkpoint"
)

// Markers is a list of markers. Its JSON encoding is the concatenation of their binary encodings,
// in base64.
type Markers []marker.Marker

func (r Markers) MarshalJSON() ([]byte, error) {
	b := make([]byte, 0, len(r)*marker.Size)
	for _, rec := range r {
		one := rec.Marshal()
		b = append(b, one[:]...)
	}
	return json.Marshal(b)
}

func (r *Markers) UnmarshalJSON(raw []byte) error {
	var b []byte
	if err := json.Unmarshal(raw, &b); err != nil {
		return err
	}
	*r = make(Markers, 0, len(b)/marker.Size)
	for len(b) > 0 {
		rec, err := marker.Parse(b[:min(len(b), marker.Size)])
		if err != nil {
			return fmt.Errorf("marker %d: %w", len(*r), err)
		}
		*r, b = append(*r, rec), b[marker.Size:]
	}
	return nil
}

// ManifestKey returns the key of the manifest of the partition with the given incarnation.
func ManifestKey(prefix, volume string, inc marker.Incarnation) string {
	return JoinKey(prefix, volume, StateDir, "manifest-"+inc.String())
}

// VolumeManifestKey returns the key of a volume's [VolumeManifest].
func VolumeManifestKey(prefix, volume string) string {
	return JoinKey(prefix, volume, StateDir, "manifest")
}

// ManifestKeys returns the keys of the manifests of a volume's current partitions, by their paths. It
// returns nil if the volume has no manifest.
func ManifestKeys(ctx context.Context, s *Bucket, prefix, volume string) (map[string]string, error) {
	key := VolumeManifestKey(prefix, volume)
	m, err := ReadManifest[VolumeManifest](ctx, s, objstore.Info{Key: key})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", key, err)
	}

	keys := map[string]string{}
	for id, path := range m.Partitions {
		inc, err := marker.ParseIncarnation(id)
		if err == nil {
			keys[path] = ManifestKey(prefix, volume, inc)
		}
	}
	return keys, nil
}

// ErrManifest reports a corrupt or truncated manifest.
var ErrManifest = objstore.Fault(errors.New("corrupt or truncated manifest"))

// ErrNewerManifest reports a manifest in a format version that this version of tierfs does not
// know.
var ErrNewerManifest = errors.New("the manifest was written by a later version of tierfs")

const (
	// Only a manifest with [Registration.Shift], [Manifest.Compacted] or
	// [VolumeManifest.AttachedCopies] has extendedVersion. Versions of tierfs that would ignore these
	// fields refuse it.
	plainVersion    = 1
	extendedVersion = 2
)

// manifestFormat allows about two million segments in one partition.
var manifestFormat = EnvelopeFormat{
	Version: extendedVersion, MaxStored: MaxFinalManifest, MaxPlain: 1 << 30, Corrupt: ErrManifest, Newer: ErrNewerManifest,
}

// EncodeManifest returns the stored encoding of a manifest of any kind.
func EncodeManifest[M Manifest | VolumeManifest | FinalManifest](m M) ([]byte, error) {
	return manifestFormat.Encode(versionOf(m), m)
}

// versionOf returns the lowest format version that allows a manifest of any kind.
func versionOf(manifest any) int {
	switch m := manifest.(type) {
	case Manifest:
		if m.Attached() || m.Compacted {
			return extendedVersion
		}
	case VolumeManifest:
		if m.AttachedCopies {
			return extendedVersion
		}
	}
	return plainVersion
}

// DecodeManifest is the inverse of [EncodeManifest]. It fails with [ErrManifest] or
// [ErrNewerManifest].
func DecodeManifest[M Manifest | VolumeManifest | FinalManifest](b []byte) (m M, err error) {
	err = manifestFormat.Decode(b, &m)
	return m, err
}

// ReadManifest reads and decodes a listed manifest, which a running volume may replace meanwhile.
func ReadManifest[M Manifest | VolumeManifest | FinalManifest](ctx context.Context, s *Bucket, o objstore.Info) (M, error) {
	return GetEnvelope(ctx, manifestFormat, s, o.Key, o.Size, DecodeManifest[M])
}

// CleanerProgress says how far the log cleaner had processed the segments of a manifest. The bytes
// do not show that for a segment from which the cleaner had nothing to remove.
type CleanerProgress struct {
	Offset uint64 `json:"offset"`            // the broker's checkpoint: the end of its last finished pass
	InPass bool   `json:"in_pass,omitempty"` // another pass had begun
}

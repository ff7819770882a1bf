package backing

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// These are the files and directories in .tierfs.
const (
	VolumeFile = "volume" // [Identity]
	FormatFile = "format" // see [ReadFormat]
	EpochFile  = "epoch"  // [Epoch]
	RootFile   = "root"   // [RootAttr]
	LockFile   = "lock"   // locked by the process that serves the volume

	PartitionsDir = "partitions" // the registry; one [Registration] file per incarnation
	IntentsDir    = "intents"    // uploads that have begun, named by [UploadFile]
	TombstonesDir = "tombstones" // uploads pending deletion, named by [UploadFile]
)

// UnopenedTimeout is how long the kernel may cache the name of a seeded directory that no broker has
// opened. Kafka examines every file several times before it opens the first, and without a cache
// each of these calls would look the directory up again.
const UnopenedTimeout = 20 * time.Millisecond

// maxFile is an upper bound on the size of a state file, in bytes.
const maxFile = 64 << 10

// Epoch is the content of .tierfs/epoch, which records the claims made from this backing directory.
type Epoch struct {
	// Epoch and Nonce belong to the last mount that attempted a claim, successfully or not.
	Epoch uint64 `json:"epoch"`
	Nonce string `json:"nonce"`
	// Claimed is set once the store has had an owner object of this volume.
	Claimed bool `json:"claimed,omitempty"`
	// Instance identifies the backing directory and the host that made the last successful claim. It is
	// empty if 0.3.0 or an earlier version made that claim.
	Instance string `json:"instance,omitempty"`
	// Refused is set if a mount has since found that it is not the successor of the volume's last claim.
	Refused bool `json:"refused,omitempty"`
	// Ours lists the nonces that the owner object may have. These are the nonces of the last
	// successful claim and of all claims attempted since.
	Ours []string `json:"ours,omitempty"`
	// HeartbeatEpochs lists the epochs for which the store may have a heartbeat from this backing
	// directory.
	HeartbeatEpochs []uint64 `json:"signs,omitempty"`
	// Serial is incremented before each heartbeat, except for the heartbeat of a claim. A backing
	// directory whose Serial is lower than that of its last heartbeat has been rolled back.
	Serial uint64 `json:"serial,omitempty"`
	// Location is where the volume was claimed, or nil if that is not recorded. Versions that do
	// not know the field drop it with each claim, and may claim the volume elsewhere.
	Location *Location `json:"location,omitempty"`
}

// RootAttr contains the attributes of the volume's root as the broker sees them. The backing
// directory itself is accessible only to the root user.
type RootAttr struct {
	Mode uint32 `json:"mode"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
}

// PartitionState is the content of .tierfs-partition.
type PartitionState struct {
	Incarnation string `json:"incarnation,omitempty"`
	// why the partition is not tiered; the settings can override only [layout.Compaction]
	Never layout.Reason `json:"never,omitempty"`
	// Attach is zero unless `tierfs attach` has built the directory.
	Attach Attachment `json:"attach,omitzero"`
	// Compacted is set once the partition has been uploaded or seeded as a compacted log.
	Compacted bool `json:"compacted,omitempty"`
	// LastPass is the log cleaner's progress at the beginning of its last pass over a log that is
	// uploaded as a compacted one.
	LastPass bucket.CleanerProgress `json:"last_pass,omitzero"`
	// HadRemote is set once the log cleaner has worked on the partition while it had remote segments.
	HadRemote bool `json:"had_remote,omitempty"`
	// Overflowed is set while the partition is compacted, and is evicted because the disk is too small.
	Overflowed bool `json:"overflowed,omitempty"`
	// RemovedManually is set while the replica counts as removed, because it has lost a file without
	// Kafka's rename, and no broker has served it since.
	RemovedManually bool `json:"removed_manually,omitempty"`
	// TopicID is the id at the last such removal, which may have taken partition.metadata.
	TopicID string `json:"topic_id,omitempty"`
}

// PartitionStateOf returns the state of a directory that is built from a manifest.
func PartitionStateOf(m *bucket.Manifest) PartitionState {
	state := PartitionState{Incarnation: m.Incarnation, Compacted: m.Compacted}
	if m.Compacted {
		state.Never = layout.Compaction
	}
	return state
}

// ID returns the incarnation, or zero if the partition has none.
func (s PartitionState) ID() marker.Incarnation {
	inc, _ := marker.ParseIncarnation(s.Incarnation)
	return inc
}

// ReadPartition reads .tierfs-partition in the directory that is open as dir. It returns an empty
// state if the file does not exist.
func ReadPartition(dir int) (PartitionState, error) {
	var state PartitionState
	err := ReadJSON(dir, PartitionFile, &state)
	if errors.Is(err, fs.ErrNotExist) {
		return PartitionState{}, nil
	}
	if err == nil && state.Incarnation != "" {
		_, err = marker.ParseIncarnation(state.Incarnation)
	}
	if err != nil {
		return PartitionState{}, err
	}
	return state, nil
}

// ReadJSON decodes a state file.
func ReadJSON(dir int, name string, into any) error {
	b, err := durable.ReadFile(dir, name, maxFile)
	if err != nil {
		return err
	}
	return parseJSON(name, b, into)
}

// parseJSON decodes b, the content of the named file.
func parseJSON(name string, b []byte, into any) error {
	if err := json.Unmarshal(b, into); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// WriteJSON durably creates or replaces a state file.
func WriteJSON(dir int, name string, from any) error {
	return putJSON(durable.WriteFile, dir, name, from, 0o600)
}

// WriteReadableJSON is [WriteJSON] for a file that every user may read. Kafka does not start on a
// directory that was handed back unless it can read all files of a partition.
func WriteReadableJSON(dir int, name string, from any) error {
	return putJSON(durable.WriteFile, dir, name, from, 0o644)
}

// CreateJSON is like [WriteJSON], but fails with EEXIST if the file exists.
func CreateJSON(dir int, name string, from any) error {
	return putJSON(durable.CreateFile, dir, name, from, 0o600)
}

func putJSON(put func(dir int, name string, data []byte, perm uint32) error, dir int, name string, from any, perm uint32) error {
	b, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return put(dir, name, append(b, '\n'), perm)
}

// ReadState is [ReadJSON] for a file of .tierfs, which is open as dir. If the file exists but is
// unreadable, the error includes the remedy for the operator.
func ReadState(dir int, name string, into any, remedy string) error {
	err := ReadJSON(dir, name, into)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%s/%s cannot be read: %w; %s", StateDir, name, err, remedy)
}

// AttachesDir is the directory in .tierfs that has an empty file, named by the plan's id, for each
// attach plan of which the store may have a confirmation.
const AttachesDir = "attaches"

// Attachment records in .tierfs-partition that `tierfs attach` has built a directory.
type Attachment struct {
	Plan string `json:"plan"` // the plan's id
	// Digest identifies the plan's content, which an operator may have edited.
	Digest string `json:"digest"`
	// End is the log end offset with which the directory was built. All earlier segments were
	// verified and synced.
	End uint64 `json:"end"`
}

// ReplicationFile is the file in .tierfs from which a mount selects its write mode if no broker
// responds. Versions that do not know the file ignore it.
const ReplicationFile = "replication"

// Replication is the content of [ReplicationFile]: what Kafka has last reported.
type Replication struct {
	Cluster string `json:"cluster"`
	// OtherBroker is set once the cluster has had a broker besides that of this directory.
	OtherBroker bool `json:"other_broker"`
	// Unreplicated names a partition of this directory whose records the broker may acknowledge alone,
	// now or after the restart of one other broker.
	Unreplicated string `json:"unreplicated,omitempty"`
}

// TieringOffFile is the empty file in .tierfs that turns tiering off for the whole volume, future
// topics included. Versions that do not know the file ignore it, and tier topics that are created
// while they run.
const TieringOffFile = "tiering-off"

// SetTieringOff durably creates [TieringOffFile]. state is the descriptor of .tierfs.
func SetTieringOff(state int) error { return durable.WriteFile(state, TieringOffFile, nil, 0o600) }

// TieringOff reports whether [TieringOffFile] exists. state is the descriptor of .tierfs.
func TieringOff(state int) (bool, error) { return linux.Exists(state, TieringOffFile) }

// LifecycleFile is the file in .tierfs that keeps a known loss to a lifecycle rule in force across
// a restart. It exists only during such a loss. Versions that do not know the file ignore it.
const LifecycleFile = "lifecycle"

// WriteLifecycle durably replaces the [LifecycleFile] below the backing directory root, or removes
// it if data is empty. If it fails, the previous file stays.
func WriteLifecycle(root int, data []byte) error {
	if len(data) > maxFile { // an unmount could not pack the state directory
		return fmt.Errorf("%s: %w", LifecycleFile, unix.EFBIG)
	}
	state, err := openDir(root, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	if len(data) > 0 {
		return durable.WriteFile(state, LifecycleFile, data, 0o600)
	}
	err = durable.Unlink(state, LifecycleFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

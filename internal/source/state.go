package source

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// Files and directories in .tierfs.
const (
	VolumeFile = "volume" // [Identity]
	EpochFile  = "epoch"  // [Epoch]
	RootFile   = "root"   // [RootAttr]
	LockFile   = "lock"   // held by who serves the volume

	PartitionsDir = "partitions" // the registry: a [Registration] for each incarnation, which is the file's name
	IntentsDir    = "intents"    // uploads that have begun, by [UploadFile]
	TombstonesDir = "tombstones" // uploads whose objects are to be deleted, by [UploadFile]
)

// maxFile is more than any of the files has, in bytes.
const maxFile = 64 << 10

// Epoch is what a source knows of the claims of its volume.
type Epoch struct {
	// Epoch and Nonce are those of the last mount that made a claim, successful or not.
	Epoch uint64 `json:"epoch"`
	Nonce string `json:"nonce"`
	// Claimed: the store has had an owner object of this volume.
	Claimed bool `json:"claimed,omitempty"`
	// Ours are the nonces that the owner object may have: that of the last claim that
	// succeeded, and those of the claims tried since.
	Ours []string `json:"ours,omitempty"`
	// HeartbeatEpochs are the epochs of which the store may have a sign of life by this source.
	HeartbeatEpochs []uint64 `json:"signs,omitempty"`
	// Serial rises before each sign of life but that of a claim. A source with a lower one than its last sign is an older state.
	Serial uint64 `json:"serial,omitempty"`
	// Location is where the volume was claimed; nil if that is not recorded. The released versions
	// drop it with each claim, and may claim the volume elsewhere.
	Location *Location `json:"location,omitempty"`
}

// RootAttr are the attributes of the volume's root as the broker sees them; the
// directory below is closed to everyone but root.
type RootAttr struct {
	Mode uint32 `json:"mode"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
}

// Registration is what the registry has of one incarnation of a partition.
type Registration struct {
	Prefix string      `json:"prefix"` // of the partition's keys, with the incarnation
	Path   string      `json:"path"`   // of its directory when the incarnation was made
	Layout layout.Kind `json:"layout"`
	// Apart: the objects belong to another volume. This one reads them, and never deletes them.
	Apart bool `json:"apart,omitempty"`
	// Shared begins the keys of the partition's shared objects; see [SharedKey]. Empty: none was ever shared.
	Shared string `json:"shared,omitempty"`
}

// Check fails if this cannot be the registration of an incarnation.
func (r Registration) Check(incarnation string) error {
	if !strings.HasSuffix("/"+r.Prefix, "/"+incarnation) {
		return fmt.Errorf("unexpected prefix %q", r.Prefix)
	}
	return nil
}

// PartitionState is the content of .tierfs-partition.
type PartitionState struct {
	Incarnation string        `json:"incarnation,omitempty"`
	Never       layout.Reason `json:"never,omitempty"` // why the partition is never tiered; empty: it may be
}

// ID is the incarnation, zero where there is none.
func (s PartitionState) ID() marker.Incarnation {
	inc, _ := marker.ParseIncarnation(s.Incarnation)
	return inc
}

// ReadPartition reads .tierfs-partition in the directory that is open as dir. Without the file
// the state is empty.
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

// ReadJSON reads one of the files.
func ReadJSON(dir int, name string, into any) error {
	b, err := durable.ReadFile(dir, name, maxFile)
	if err != nil {
		return err
	}
	return parseJSON(name, b, into)
}

// parseJSON reads the content of a file of that name.
func parseJSON(name string, b []byte, into any) error {
	if err := json.Unmarshal(b, into); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// WriteJSON writes one of the files, durably, in place of what was there.
func WriteJSON(dir int, name string, from any) error {
	return putJSON(durable.WriteFile, dir, name, from)
}

// CreateJSON is [WriteJSON] for a file that must not exist: EEXIST if it does.
func CreateJSON(dir int, name string, from any) error {
	return putJSON(durable.CreateFile, dir, name, from)
}

func putJSON(put func(dir int, name string, data []byte, perm uint32) error, dir int, name string, from any) error {
	b, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return put(dir, name, append(b, '\n'), 0o600)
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

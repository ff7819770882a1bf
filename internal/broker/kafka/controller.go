package kafka

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strconv"
)

// metadataLog is the directory of KRaft's metadata log. Brokers have one too, as observers.
const metadataLog = "__cluster_metadata-0"

// snapshotHead is how much of a metadata snapshot is searched for the voters, which follow its header.
const snapshotHead = 64 << 10

// StaticVoters returns the node ids of the controllers in the content of a quorum-state file. The
// file of a dynamic quorum lists none.
func StaticVoters(quorumState []byte) (ids []string) {
	var state struct {
		CurrentVoters []struct {
			VoterID int `json:"voterId"`
		} `json:"currentVoters"`
	}
	if err := json.Unmarshal(quorumState, &state); err != nil {
		return nil
	}

	for _, v := range state.CurrentVoters {
		ids = append(ids, strconv.Itoa(v.VoterID))
	}
	return ids
}

// IsController reports whether a log directory has the metadata log of a KRaft controller. It
// recognizes a controller that has joined a dynamic quorum only after its next snapshot.
func IsController(dir fs.FS) (bool, error) {
	state, err := fs.ReadFile(dir, metadataLog+"/quorum-state")
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	text, err := fs.ReadFile(dir, MetaFile)
	if err != nil {
		return false, err
	}
	about := ParseMeta(text)

	if voters := StaticVoters(state); len(voters) > 0 {
		return slices.Contains(voters, NodeOf(about)), nil
	}
	return isDynamicVoter(dir, about)
}

// isDynamicVoter reports whether the newest metadata snapshot lists the node as a voter. An entry of
// that list begins with the node id, as 4 bytes, and the 16 bytes of the directory id.
func isDynamicVoter(dir fs.FS, about map[string]string) (bool, error) {
	node, err := strconv.ParseUint(NodeOf(about), 10, 32)
	id, ok := ParseID(about["directory.id"])
	if err != nil || !ok {
		return false, nil // a dynamic quorum requires both ids
	}
	entry := append(binary.BigEndian.AppendUint32(nil, uint32(node)), id[:]...)

	snapshots, _ := fs.Glob(dir, metadataLog+"/*.checkpoint") // the pattern is valid
	if len(snapshots) == 0 {
		return false, nil
	}
	newest, err := dir.Open(slices.Max(snapshots))
	if err != nil {
		return false, err
	}
	defer newest.Close()

	head, err := io.ReadAll(io.LimitReader(newest, snapshotHead))
	return bytes.Contains(controlBatches(head), entry), err
}

// controlBatches returns the control batches at the beginning of a snapshot. The batches after them
// have directory ids too, those of partitions and brokers.
func controlBatches(snapshot []byte) []byte {
	end := 0
	for end+HeaderSize <= len(snapshot) {
		header := snapshot[end:]
		if binary.BigEndian.Uint16(header[AttributesAt:])&Control == 0 {
			break
		}
		end += int(max(TotalSize(header), HeaderSize)) // a corrupt length must advance too
	}
	return snapshot[:min(end, len(snapshot))]
}

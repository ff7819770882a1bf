package iggyserver

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"
)

// ConsumerFile and GroupFile have the offset of the last message that a topic's only consumer and
// only group have read.
const ConsumerFile, GroupFile = "offsets/consumers/1", "offsets/groups/0"

// EncodeOffset returns the content of a consumer's file: the offset and its checksum.
func EncodeOffset(offset uint64) []byte {
	b := binary.LittleEndian.AppendUint64(nil, offset)
	return binary.LittleEndian.AppendUint64(b, xxh3.Hash(b))
}

// storedOffset reads the consumer's file. ok is false if the file is missing or damaged.
func (p *partition) storedOffset() (offset uint64, ok bool, err error) {
	b, err := os.ReadFile(filepath.Join(p.dir, ConsumerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil || len(b) < 8 {
		return 0, false, err
	}
	offset = binary.LittleEndian.Uint64(b)
	return offset, bytes.Equal(b, EncodeOffset(offset)), nil
}

// loadOffset limits the consumer's offset to the end of the log, but only in memory. In an empty
// log, the consumer then counts as having read offset 0.
func (p *partition) loadOffset() error {
	offset, ok, err := p.storedOffset()
	if ok {
		p.consumed = min(offset+1, max(p.segments[len(p.segments)-1].next, 1))
	}
	return err
}

// removeUnknownGroups removes the offsets of the groups that the metadata does not have.
func (p *partition) removeUnknownGroups() error {
	names, err := filepath.Glob(filepath.Join(p.dir, filepath.Dir(GroupFile), "*"))
	for _, name := range names {
		if name != filepath.Join(p.dir, GroupFile) {
			err = errors.Join(err, os.Remove(name))
		}
	}
	return err
}

// consume polls from the consumer's offset on, and stores the new offset unless the file has a
// higher one.
func (p *partition) consume(r Request, reply *Reply) error {
	p.mu.Lock()
	r.Offset = max(p.consumed, p.segments[0].start)
	p.mu.Unlock()
	if err := p.poll(r, reply); err != nil || reply.Count == 0 {
		return err
	}
	reply.Count = min(reply.Count, r.Count)
	reply.Next = r.Offset + uint64(reply.Count)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.consumed = reply.Next
	if stored, ok, err := p.storedOffset(); err != nil || (ok && stored >= reply.Next) {
		return err
	}
	return os.WriteFile(filepath.Join(p.dir, ConsumerFile), EncodeOffset(reply.Next-1), 0o644)
}

package groups

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

const (
	// OffsetsFile is the name of the file in its directory.
	OffsetsFile = "offsets.json"
	version     = 1

	// maxFileSize allows for the quota's reserve, for padding, and for characters that JSON escapes.
	maxFileSize = 8 * maxSize

	sectorSize = 512 // a disk writes that many bytes completely or not at all
	slack      = 16  // the bytes by which an element can grow in its slot
)

// file reads and writes the file. It is not safe for concurrent use.
//
// Each offset's element is padded with spaces to a slot that lies within one sector. A commit
// overwrites only its slots, so its cost does not depend on the size of the file. A crash leaves each
// slot with its old or its new element, and the file is valid JSON with any mixture of them.
type file struct {
	dir int

	slots   map[Name]map[Partition]slot // nil while the content is unknown
	written unix.Stat_t                 // of the file that has those slots
}

type slot struct{ start, size int }

type fileContent struct {
	Version int         `json:"version"`
	Groups  []fileGroup `json:"groups"`
}

type fileGroup struct {
	User    string       `json:"user"`
	Group   string       `json:"group"`
	Offsets []fileOffset `json:"offsets"`
}

type fileOffset struct {
	Partition
	Offset
	Epoch *int32 `json:"leader_epoch"` // nil in a file of version 0.6.0
}

func (f *file) read() (groups, error) {
	encoded, err := durable.ReadFile(f.dir, OffsetsFile, maxFileSize)
	if err != nil {
		return nil, err
	}

	var content fileContent
	if err := json.Unmarshal(encoded, &content); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", OffsetsFile, err)
	}
	if content.Version != version {
		return nil, fmt.Errorf("%s has the format version %d, which this version of tierfs cannot read", OffsetsFile, content.Version)
	}

	all := groups{}
	for _, g := range content.Groups {
		offsets := Offsets{}
		for _, o := range g.Offsets {
			o.LeaderEpoch = *cmp.Or(o.Epoch, new(int32(-1)))
			offsets[o.Partition] = o.Offset
		}
		all[Name{User: g.User, Group: g.Group}] = offsets
	}
	return all, nil
}

// save makes changes durable, whose result is all.
func (f *file) save(all groups, changes []*change) error {
	if patches, fit := f.patchesFor(changes); fit && f.overwrite(patches) {
		return nil
	}
	return f.replace(all)
}

// patchesFor returns the new contents of slots. Changes do not fit if they add or delete an offset,
// or if an element has outgrown its slot.
func (f *file) patchesFor(changes []*change) (patches map[slot][]byte, fit bool) {
	patches = map[slot][]byte{}
	for _, c := range changes {
		if c.offsets == nil {
			return nil, false
		}
		for p, o := range c.offsets {
			element, at := encodeOffset(p, o), f.slots[c.name][p]
			if len(element) > at.size {
				return nil, false
			}
			patches[at] = pad(element, at.size)
		}
	}
	return patches, true
}

// overwrite reports whether it has made patches durable. Otherwise the file must be replaced, which
// also reports an error that persists.
func (f *file) overwrite(patches map[slot][]byte) bool {
	fd, err := linux.Open(f.dir, OffsetsFile, unix.O_WRONLY, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	// The slots are not those of a file that an operator has edited or restored meanwhile.
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return false
	}
	if st.Ino != f.written.Ino || st.Size != f.written.Size || st.Ctim != f.written.Ctim {
		return false
	}

	for at, patch := range patches {
		if _, err := linux.Writer(fd).WriteAt(patch, int64(at.start)); err != nil {
			return false
		}
	}
	return durable.SyncFile(fd) == nil && unix.Fstat(fd, &f.written) == nil
}

// replace writes a new file, and renames it over the old one.
func (f *file) replace(all groups) error {
	f.slots = nil

	slots := make(map[Name]map[Partition]slot, len(all))
	content := make([]byte, 0, f.written.Size*9/8)
	content = fmt.Appendf(content, `{"version":%d,"groups":[`, version)
	for name, offsets := range all {
		content = fmt.Appendf(content, `{"user":%s,"group":%s,"offsets":[`, encode(name.User), encode(name.Group))
		ofGroup := make(map[Partition]slot, len(offsets))
		for p, o := range offsets {
			content, ofGroup[p] = appendSlot(content, encodeOffset(p, o))
			content = append(content, ',')
		}
		content = append(closeList(content), ',')
		slots[name] = ofGroup
	}

	if err := durable.WriteFile(f.dir, OffsetsFile, closeList(content), 0o600); err != nil {
		return err
	}
	if linux.Stat(f.dir, OffsetsFile, &f.written) == nil {
		f.slots = slots
	}
	return nil
}

// appendSlot appends an element in a slot. One that is too large for a sector gets an empty slot.
func appendSlot(content, element []byte) ([]byte, slot) {
	size := len(element) + slack
	if size > sectorSize {
		return append(content, element...), slot{}
	}

	if rest := sectorSize - len(content)%sectorSize; size > rest {
		content = pad(content, len(content)+rest)
	}
	at := slot{len(content), size}
	return pad(append(content, element...), at.start+size), at
}

// pad appends spaces up to a length.
func pad(text []byte, length int) []byte {
	for len(text) < length {
		text = append(text, ' ')
	}
	return text
}

// closeList ends a list, and the object whose last field it is.
func closeList(content []byte) []byte {
	return append(bytes.TrimSuffix(content, []byte(",")), "]}"...)
}

func encodeOffset(p Partition, o Offset) []byte { return encode(fileOffset{p, o, &o.LeaderEpoch}) }

func encode[T string | fileOffset](value T) []byte {
	encoded, _ := json.Marshal(value) // cannot fail for these types
	return encoded
}

// Package groupoffsets keeps the committed offsets of a read replica's consumer groups in one local file.
//
// The file is JSON, and is replaced as a whole:
//
//	{"version": 1, "groups": [{"user": "", "group": "g", "offsets": [
//		{"topic_id": "...", "partition": 0, "offset": 1500, "metadata": "", "leader_epoch": 3}]}]}
//
// A change is durable before it is visible or acknowledged. Changes that arrive during a write share
// the next one, which encodes only the groups that have changed. A lock on the directory keeps a
// second process out.
package groupoffsets

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/broker/kafkagroup"
)

const (
	// FileName is the name of the file in its directory.
	FileName = "offsets.json"
	version  = 1

	// maxSize bounds the offsets of all groups, in bytes; see [kafkagroup.Quota]. Each offset
	// counts offsetSize and its metadata.
	maxSize    = 16 << 20
	offsetSize = 80
	// maxFileSize allows for the quota's reserve, and for characters that JSON escapes.
	maxFileSize = 8 * maxSize
)

var (
	// ErrLocked means that another process uses the directory.
	ErrLocked = errors.New("another server keeps its offsets there")
	// ErrFull means that a commit would exceed the size limit.
	ErrFull = errors.New("the offsets of all groups have reached their size limit; delete the groups that are no longer used")
)

// Partition identifies a partition. A recreated topic has another id.
type Partition struct {
	TopicID string `json:"topic_id"`
	Number  int32  `json:"partition"`
}

// Offset is a committed offset. Its metadata must be valid UTF-8, like the names of users and groups.
type Offset struct {
	Offset   int64  `json:"offset"`
	Metadata string `json:"metadata,omitempty"`
	// LeaderEpoch is that of the record before Offset, or -1.
	LeaderEpoch int32 `json:"-"`
}

// Offsets are those of one group.
type Offsets map[Partition]Offset

// groups is immutable once it is published, and so are its values.
type groups map[kafkagroup.Name]group

type group struct {
	offsets Offsets
	encoded []byte // its element of the file
}

// Store is the open file. It is safe for concurrent use.
type Store struct {
	dir *os.File

	writing sync.Mutex       // held while changes are applied and written; taken before mu
	quota   kafkagroup.Quota // of durable; guarded by writing

	mu      sync.Mutex // guards the fields below
	durable groups
	pending []*change
}

// change adds offsets to a group, or deletes the group if offsets is nil.
type change struct {
	name    kafkagroup.Name
	offsets Offsets
	err     error
}

// Open creates the directory if necessary, locks it, and reads the file if there is one.
func Open(dir string) (*Store, error) {
	if err := makeDir(filepath.Clean(dir)); err != nil {
		return nil, err
	}
	opened, err := os.Open(dir)
	if err != nil {
		return nil, err
	}

	s := &Store{dir: opened, durable: groups{}, quota: kafkagroup.NewQuota(maxSize)}
	if err := s.load(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", dir, err), opened.Close())
	}
	return s, nil
}

// makeDir creates a directory and its parents durably.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}

	parent, err := os.Open(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer parent.Close()
	fd, err := durable.Mkdir(int(parent.Fd()), filepath.Base(dir), 0o700)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

// Close releases the lock. No other method may be running.
func (s *Store) Close() error { return s.dir.Close() }

// Fetch returns the offsets of a group, or nil. The caller must not modify them.
func (s *Store) Fetch(name kafkagroup.Name) Offsets { return s.current()[name].offsets }

// Groups returns the names of a user's groups that have offsets, in no order.
func (s *Store) Groups(user string) (names []string) {
	for name := range s.current() {
		if name.User == user {
			names = append(names, name.Group)
		}
	}
	return names
}

func (s *Store) current() groups {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable
}

// Commit sets some offsets of a group, and returns when they are durable.
func (s *Store) Commit(name kafkagroup.Name, offsets Offsets) error {
	if len(offsets) == 0 {
		return nil
	}
	return s.submit(&change{name: name, offsets: offsets})
}

// Delete removes all offsets of a group, and returns when that is durable.
func (s *Store) Delete(name kafkagroup.Name) error { return s.submit(&change{name: name}) }

// SetUsers sets the number of users among whom the size limit is divided.
func (s *Store) SetUsers(count int) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.quota.Users = count
}

// DeleteUsers removes the groups of the users for whom isRemoved returns true, and counts them.
func (s *Store) DeleteUsers(isRemoved func(user string) bool) (deleted int, _ error) {
	var changes []*change
	for name := range s.current() {
		if isRemoved(name.User) {
			changes = append(changes, &change{name: name})
		}
	}
	if len(changes) == 0 {
		return 0, nil
	}
	return len(changes), s.submit(changes...)
}

// submit writes changes together, and returns the error of the first.
func (s *Store) submit(own ...*change) error {
	s.mu.Lock()
	s.pending = append(s.pending, own...)
	s.mu.Unlock()

	// The previous holder of the lock may have written these changes with its own.
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	changes, before := s.pending, s.durable
	s.pending = nil
	s.mu.Unlock()
	if len(changes) > 0 {
		s.write(before, changes)
	}
	return own[0].err
}

// write applies changes, and sets their errors.
func (s *Store) write(before groups, changes []*change) {
	after, quota, differs := maps.Clone(before), s.quota.Clone(), false
	for _, c := range changes {
		old := after[c.name].offsets
		offsets := c.applyTo(old)
		if maps.Equal(offsets, old) { // consumers at the end of their logs repeat their commits
			continue
		}
		growth := sizeOf(c.name, offsets) - sizeOf(c.name, old)
		if !quota.Allows(c.name.User, growth) {
			c.err = ErrFull
			continue
		}

		differs = true
		quota.Add(c.name.User, growth)
		after[c.name] = group{offsets: offsets}
		if offsets == nil {
			delete(after, c.name)
		}
	}
	if !differs {
		return
	}

	if err := s.save(after); err != nil {
		for _, c := range changes {
			c.err = cmp.Or(c.err, err)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.durable, s.quota = after, quota
}

func (c *change) applyTo(before Offsets) Offsets {
	if c.offsets == nil {
		return nil
	}
	after := maps.Collect(maps.All(before))
	maps.Copy(after, c.offsets)
	return after
}

func sizeOf(name kafkagroup.Name, offsets Offsets) int64 {
	if len(offsets) == 0 {
		return 0
	}
	size := offsetSize + len(name.User) + len(name.Group)
	for _, o := range offsets {
		size += offsetSize + len(o.Metadata)
	}
	return int64(size)
}

// file is the content of the file.
type file struct {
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

func (s *Store) load() error {
	fd := int(s.dir.Fd())
	err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	if err != nil {
		return fmt.Errorf("lock: %w", err)
	}
	if err := durable.RemoveTemp(fd); err != nil {
		return err
	}

	content, err := durable.ReadFile(fd, FileName, maxFileSize)
	if errors.Is(err, fs.ErrNotExist) {
		return s.save(s.durable) // a directory without permission fails now, and not at the first commit
	}
	if err != nil {
		return err
	}

	var f file
	if err := json.Unmarshal(content, &f); err != nil {
		return fmt.Errorf("%s is damaged: %w", FileName, err)
	}
	if f.Version != version {
		return fmt.Errorf("%s has the format version %d, which this version of tierfs cannot read", FileName, f.Version)
	}

	for _, g := range f.Groups {
		name, offsets := kafkagroup.Name{User: g.User, Group: g.Group}, Offsets{}
		for _, o := range g.Offsets {
			o.LeaderEpoch = *cmp.Or(o.Epoch, new(int32(-1)))
			offsets[o.Partition] = o.Offset
		}
		s.durable[name] = group{offsets: offsets}
		s.quota.Add(name.User, sizeOf(name, offsets))
	}
	return nil
}

// save replaces the file with groups that are not published yet. It encodes those that are not encoded.
func (s *Store) save(all groups) (err error) {
	size := 0
	for name, g := range all {
		if g.encoded == nil {
			g.encoded, err = encodeGroup(name, g.offsets)
			if err != nil {
				return err
			}
			all[name] = g
		}
		size += len(g.encoded) + len(",")
	}

	content := fmt.Appendf(nil, `{"version":%d,"groups":[`, version)
	content = slices.Grow(content, size+len("]}"))
	for _, g := range all {
		content = append(append(content, g.encoded...), ',')
	}
	content = append(bytes.TrimSuffix(content, []byte(",")), "]}"...)
	return durable.WriteFile(int(s.dir.Fd()), FileName, content, 0o600)
}

func encodeGroup(name kafkagroup.Name, offsets Offsets) ([]byte, error) {
	g := fileGroup{User: name.User, Group: name.Group}
	for p, o := range offsets {
		g.Offsets = append(g.Offsets, fileOffset{p, o, &o.LeaderEpoch})
	}
	slices.SortFunc(g.Offsets, func(a, b fileOffset) int {
		return cmp.Or(cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.Number, b.Number))
	})
	return json.Marshal(g)
}

package groups

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/durable"
)

// An [OffsetStore] keeps the committed offsets of a read replica's consumer groups in one local file.
//
// The file is JSON:
//
//	{"version": 1, "groups": [{"user": "", "group": "g", "offsets": [
//		{"topic_id": "...", "partition": 0, "offset": 1500, "metadata": "", "leader_epoch": 3}]}]}
//
// A change is durable before it is visible or acknowledged. Changes that arrive during a write share
// the next one. A lock on the directory keeps a second process out.

const (
	// maxSize bounds the offsets of all groups, in bytes; see [Quota]. Each offset
	// counts offsetSize and its metadata.
	maxSize    = 16 << 20
	offsetSize = 80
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
type groups map[Name]Offsets

// OffsetStore is the open file. It is safe for concurrent use.
type OffsetStore struct {
	dir *os.File

	writing sync.Mutex // held while changes are applied and written; taken before mu
	quota   Quota      // of durable; guarded by writing
	file    file       // guarded by writing

	mu      sync.Mutex // guards the fields below
	durable groups
	pending []*change
}

// change adds offsets to a group, or deletes the group if offsets is nil.
type change struct {
	name    Name
	offsets Offsets
	err     error
}

// OpenOffsets creates the directory if necessary, locks it, and reads the file if there is one.
func OpenOffsets(dir string) (*OffsetStore, error) {
	if err := makeDir(filepath.Clean(dir)); err != nil {
		return nil, fmt.Errorf("create %s: %w", dir, err)
	}
	opened, err := os.Open(dir)
	if err != nil {
		return nil, err
	}

	s := &OffsetStore{dir: opened, file: file{dir: int(opened.Fd())}, durable: groups{}, quota: NewQuota(maxSize)}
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
func (s *OffsetStore) Close() error { return s.dir.Close() }

// Fetch returns the offsets of a group, or nil. The caller must not modify them.
func (s *OffsetStore) Fetch(name Name) Offsets { return s.current()[name] }

// Groups returns the names of a user's groups that have offsets, in no order.
func (s *OffsetStore) Groups(user string) (names []string) {
	for name := range s.current() {
		if name.User == user {
			names = append(names, name.Group)
		}
	}
	return names
}

func (s *OffsetStore) current() groups {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable
}

// Commit sets some offsets of a group, and returns when they are durable.
func (s *OffsetStore) Commit(name Name, offsets Offsets) error {
	if len(offsets) == 0 {
		return nil
	}
	return s.submit(&change{name: name, offsets: offsets})
}

// Delete removes all offsets of a group, and returns when that is durable.
func (s *OffsetStore) Delete(name Name) error { return s.submit(&change{name: name}) }

// SetUsers sets the number of users among whom the size limit is divided.
func (s *OffsetStore) SetUsers(count int) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.quota.Users = count
}

// DeleteUsers removes the groups of the users for whom isRemoved returns true, and counts them.
func (s *OffsetStore) DeleteUsers(isRemoved func(user string) bool) (deleted int, _ error) {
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
func (s *OffsetStore) submit(own ...*change) error {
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
func (s *OffsetStore) write(before groups, changes []*change) {
	after, quota := maps.Clone(before), s.quota.Clone()
	var applied []*change
	for _, c := range changes {
		growth, differs := c.compareWith(after[c.name])
		if !differs { // consumers at the end of their logs repeat their commits
			continue
		}
		if !quota.Allows(c.name.User, growth) {
			c.err = ErrFull
			continue
		}

		quota.Add(c.name.User, growth)
		c.applyTo(after)
		applied = append(applied, c)
	}
	if len(applied) == 0 {
		return
	}

	if err := s.file.save(after, applied); err != nil {
		for _, c := range changes {
			c.err = cmp.Or(c.err, err)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.durable, s.quota = after, quota
}

// compareWith returns the bytes that a change adds to a group, and whether it has any effect.
func (c *change) compareWith(before Offsets) (growth int64, differs bool) {
	if c.offsets == nil || len(before) == 0 {
		growth = sizeOf(c.name, c.offsets) - sizeOf(c.name, before)
		return growth, growth != 0
	}

	for p, o := range c.offsets {
		old, exists := before[p]
		if !exists {
			growth += offsetSize
		}
		growth += int64(len(o.Metadata) - len(old.Metadata))
		differs = differs || !exists || o != old
	}
	return growth, differs
}

// applyTo changes groups that are not published yet.
func (c *change) applyTo(all groups) {
	if c.offsets == nil {
		delete(all, c.name)
		return
	}

	offsets := maps.Clone(all[c.name])
	if offsets == nil {
		offsets = Offsets{}
	}
	maps.Copy(offsets, c.offsets)
	all[c.name] = offsets
}

func sizeOf(name Name, offsets Offsets) int64 {
	if len(offsets) == 0 {
		return 0
	}
	size := offsetSize + len(name.User) + len(name.Group)
	for _, o := range offsets {
		size += offsetSize + len(o.Metadata)
	}
	return int64(size)
}

func (s *OffsetStore) load() error {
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

	stored, err := s.file.read()
	if errors.Is(err, fs.ErrNotExist) {
		return s.file.replace(nil) // a directory without permission fails now, and not at the first commit
	}
	if err != nil {
		return err
	}

	s.durable = stored
	for name, offsets := range stored {
		s.quota.Add(name.User, sizeOf(name, offsets))
	}
	return nil
}

package volume

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// change applies one random broker operation to a segment.
func (s *stress) change(r *rand.Rand) error {
	time.Sleep(time.Duration(r.IntN(40)) * time.Millisecond) // brokers rarely change sealed segments
	m := s.pick(r)
	m.Lock()
	defer m.Unlock()
	m.turn++
	if m.name == "" {
		return s.count("change", s.create(m))
	}
	accidents := []func(*model) error{
		s.rewrite, s.overwrite, s.patch, s.truncateHalf, s.clear, s.punch, s.zero, s.grow, s.replace, s.linkAndWrite, s.touch,
	}
	others := []func(*model) error{s.rename, s.link, s.unlink, s.recreate, s.swapIn, s.discard}

	var err error
	if i := r.IntN(len(accidents) + len(others)); i < len(accidents) {
		err = s.keepingObject(m, accidents[i])
	} else {
		err = others[i-len(accidents)](m)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name(m.start), err)
	}
	if err := s.matchesModel(m); err != nil {
		return fmt.Errorf("behind a change: %w", err)
	}
	return s.count("change", nil)
}

// keepingObject applies a change after which a segment must have the same marker, if its object is
// complete. A file that is better than its object may supersede that.
func (s *stress) keepingObject(m *model, change func(*model) error) error {
	before, hasMarker, _, err := s.markerOf(m)
	if err = cmp.Or(err, change(m)); err != nil {
		return err
	}

	isVerified := before.Flags&marker.FlagBlockChecksums == 0
	isComplete := isVerified && before.End+1 == m.start+s.w.starts[1]
	if !hasMarker || !isComplete || m.name != name(m.start) {
		return nil
	}

	after, _, _, err := s.markerOf(m)
	if err == nil && after != before {
		return errors.New("a change has ended the upload of a sealed segment")
	}
	return err
}

// discard ends the segment's upload as if its object were lost.
func (s *stress) discard(m *model) error {
	e, err := s.w.v.Namespace.Lookup(s.d, m.name)
	if err != nil {
		return err
	}
	defer e.File.Release()
	return s.w.v.Transfers.DiscardUpload(e.File)
}

// fresh returns the content of a valid segment that no earlier round has used.
func (s *stress) fresh(m *model) []byte {
	log, _, _ := segmenttest.Kafka(m.start, 8, 5, 100+m.turn%400)
	return log
}

func (s *stress) create(m *model) error {
	fd, e, err := s.w.v.Namespace.Create(s.d, name(m.start), unix.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	_ = unix.Close(fd)
	e.File.Release()
	m.name, m.inode = name(m.start), &inode{}
	return s.put(m, 0, s.fresh(m))
}

// put writes to the file as a write through the mount would.
func (s *stress) put(m *model, at int, b []byte) error {
	err := s.w.mutate(s.d, m.name, Mutation{Kind: Write}, overwrite(int64(at), b))
	if err == nil {
		m.bytes = append(bytes.Clone(m.bytes[:at]), append(b, m.bytes[min(at+len(b), len(m.bytes)):]...)...)
	}
	return err
}

func (s *stress) truncate(m *model, size int) error {
	err := s.w.mutate(s.d, m.name, Mutation{Kind: Truncate, Size: int64(size)}, truncate(int64(size)))
	if err == nil {
		m.bytes = m.bytes[:size]
	}
	return err
}

// rewrite replaces the file's content with another valid segment.
func (s *stress) rewrite(m *model) error {
	if err := s.truncate(m, 0); err != nil {
		return err
	}
	return s.put(m, 0, s.fresh(m))
}

// overwrite changes the file into a different valid segment of the same size.
func (s *stress) overwrite(m *model) error {
	if len(m.bytes) == 0 {
		return s.rewrite(m)
	}
	b := bytes.Clone(m.bytes)
	for at := 0; at+61 < len(b); { // the leader epoch, which no checksum covers
		b[at+15] = byte(m.turn)
		at += 12 + int(binary.BigEndian.Uint32(b[at+8:]))
	}
	return s.put(m, 0, b)
}

func (s *stress) patch(m *model) error {
	if len(m.bytes) < 100 {
		return s.rewrite(m)
	}
	return s.put(m, 60, []byte{byte(m.turn)})
}

func (s *stress) truncateHalf(m *model) error { return s.truncate(m, len(m.bytes)/2) }
func (s *stress) clear(m *model) error        { return s.truncate(m, 0) }

// punch and zero clear the leader epoch of the first batch, so the segment stays valid.
func (s *stress) punch(m *model) error {
	if len(m.bytes) < batchEpoch+4 { // punching a hole does not extend a file
		return s.rewrite(m)
	}
	return s.allocate(m, batchEpoch, 4, punch(batchEpoch, 4))
}
func (s *stress) zero(m *model) error { return s.allocate(m, batchEpoch, 4, zeroRange(batchEpoch, 4)) }

// grow extends the file with zeros.
func (s *stress) grow(m *model) error {
	if len(m.bytes) > 1<<16 {
		return s.clear(m)
	}
	size := int64(len(m.bytes))
	return s.allocate(m, len(m.bytes), 100, func(fd int) error { return unix.Fallocate(fd, 0, size, 100) })
}

// allocate zeroes a range of the file.
func (s *stress) allocate(m *model, at, n int, change func(int) error) error {
	if at > len(m.bytes) || (at < len(m.bytes) && at+n > len(m.bytes)) {
		return s.rewrite(m)
	}
	err := s.w.mutate(s.d, m.name, Mutation{Kind: Allocate}, change)
	if err == nil {
		m.bytes = append(append(bytes.Clone(m.bytes[:at]), make([]byte, n)...), m.bytes[min(at+n, len(m.bytes)):]...)
	}
	return err
}

// rename adds or removes the suffix of a deleted segment.
func (s *stress) rename(m *model) error {
	to := name(m.start)
	if m.name == to {
		to += ".deleted"
	}
	err := s.w.v.Namespace.Rename(s.d, m.name, s.d, to, 0)
	if err == nil {
		m.name = to
	}
	return err
}

// replace renames another file over the segment as an editor does, and swapIn as Iggy does.
func (s *stress) replace(m *model) error { return s.renameOver(m, fmt.Sprint("new-", m.start)) }
func (s *stress) swapIn(m *model) error  { return s.renameOver(m, name(m.start)+".staging") }

func (s *stress) renameOver(m *model, from string) error {
	b := s.fresh(m)
	if err := os.WriteFile(filepath.Join(s.w.path, "t-0", from), b, 0o644); err != nil {
		return err
	}
	err := s.w.v.Namespace.Rename(s.d, from, s.d, m.name, 0)
	if err == nil {
		m.inode = &inode{b}
	}
	return err
}

// link adds a second hard link, and then removes one of the two.
func (s *stress) link(m *model) error {
	e, err := s.w.v.Namespace.Lookup(s.d, m.name)
	if err != nil {
		return err
	}
	defer e.File.Release()
	other := fmt.Sprint("link-", m.start)
	l, err := s.w.v.Namespace.Link(e.File, s.d, other)
	if err != nil {
		return err
	}
	l.File.Release()
	if m.turn%2 == 0 {
		return s.w.v.Namespace.Unlink(s.d, other)
	}
	if err := s.w.v.Namespace.Unlink(s.d, m.name); err != nil {
		return err
	}
	return s.w.v.Namespace.Rename(s.d, other, s.d, m.name, 0)
}

// linkAndWrite writes through a temporary hard link.
func (s *stress) linkAndWrite(m *model) error {
	own, other := m.name, fmt.Sprint("link-", m.start)
	if err := s.w.link(own, other); err != nil {
		return err
	}
	m.name = other
	err := s.overwrite(m)
	m.name = own
	return errors.Join(err, s.w.v.Namespace.Unlink(s.d, other))
}

func (s *stress) touch(m *model) error {
	want := unix.Timespec{Sec: int64(1e9 + m.turn)}
	err := s.w.mutate(s.d, m.name, Mutation{Kind: Attr}, func(fd int) error { return linux.SetTimes(fd, linux.Times{want, want}) })
	if err != nil {
		return err
	}
	e, err := s.w.v.Namespace.Lookup(s.d, m.name)
	if err != nil {
		return err
	}
	defer e.File.Release()
	if e.Stat.Mtim != want {
		return fmt.Errorf("mtime %v, want %v", e.Stat.Mtim, want)
	}
	return nil
}

// unlink removes the file while it is open.
func (s *stress) unlink(m *model) error {
	e, err := s.w.v.Namespace.Lookup(s.d, m.name)
	if err != nil {
		return err
	}
	defer e.File.Release()
	e.File.Opened(false)
	defer e.File.Closed(false)
	if err := s.w.delete(s.d, m.name); err != nil {
		return err
	}
	m.name = ""
	if err := s.w.v.Namespace.Unlink(s.d, segment.FormatBaseOffset(m.start)+".index"); !isNotExist(err) {
		return err
	}
	return nil
}

// recreate removes the file and immediately creates another with the same name.
func (s *stress) recreate(m *model) error {
	if err := s.unlink(m); err != nil {
		return err
	}
	return s.create(m)
}

// openFile is an open descriptor of the broker. It reads the same inode whatever happens to the
// name.
type openFile struct {
	m    *model // its lock stands in for the inode lock
	file *File
	fd   int
	*inode
}

// useOpenFile opens a file, reads through an open descriptor, or closes one.
func (s *stress) useOpenFile(r *rand.Rand) error {
	s.openFilesMu.Lock()
	defer s.openFilesMu.Unlock()
	switch n := r.IntN(20); {
	case n == 0 || len(s.openFiles) == 0:
		return s.open(s.pick(r))
	case n == 1 || len(s.openFiles) > 8:
		i := r.IntN(len(s.openFiles))
		s.openFiles[i].close()
		s.openFiles[i] = s.openFiles[len(s.openFiles)-1]
		s.openFiles = s.openFiles[:len(s.openFiles)-1]
		return nil
	}
	h := s.openFiles[r.IntN(len(s.openFiles))]
	h.m.RLock()
	defer h.m.RUnlock()
	b, err := s.w.bytesOf(h.file)
	if err == nil && !bytes.Equal(b, h.bytes) {
		err = fmt.Errorf("%d bytes that are not the %d of the inode", len(b), len(h.bytes))
	}
	return s.count("read of a handle", err)
}

func (s *stress) open(m *model) error {
	m.RLock()
	defer m.RUnlock()
	if m.name == "" {
		return nil
	}
	e, err := s.w.v.Namespace.Lookup(s.d, m.name)
	if err != nil {
		return err
	}
	e.File.Opened(false)
	fd, err := e.File.open(unix.O_RDONLY)
	if err == nil {
		s.openFiles = append(s.openFiles, openFile{m, e.File, fd, m.inode})
	}
	return err
}

func (h openFile) close() {
	h.file.Closed(false)
	h.file.Release()
	_ = unix.Close(h.fd)
}

func (s *stress) closeOpenFiles() {
	for _, h := range s.openFiles {
		h.close()
	}
	s.openFiles = nil
}

//go:build nightly

package takeover

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// These counts are typical of a broker with many partitions.
const (
	knownFiles = 9000
	openFiles  = 3000
	mappings   = 100
)

// TestTakeoverOfMany takes over a mount with many cached inodes and thousands of open, locked and
// mapped files. All of them must survive.
func TestTakeoverOfMany(t *testing.T) {
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "cold", "held")
		for i := range knownFiles {
			if i%1000 == 0 {
				p.Must(os.Mkdir(p.Path(fileOf(i)[:len("many-00")]), 0o755))
			}
			p.Write(fileOf(i), []byte(fileOf(i)))
		}
		p.MountAs(mode)
		p.Evict()
		m := &manyOpen{Plain: p}
		defer m.close()
		m.lookUpAll()
		m.open()
		m.lock()
		m.mapIndexes()
		rounds := 2
		if fixture.Soak() {
			rounds = 9
		}
		for round := range rounds {
			p.T.Logf("taken over after %v", p.KillDaemon())
			m.use(round)
		}
		_, err := p.Daemon.KillRole(daemon.Supervisor)
		p.Must(err)
		p.Eventually("another supervisor", func() bool { return len(p.Daemon.Processes()) > 1 && p.Status().Supervisor.Kind == "process" })
		p.T.Logf("with another supervisor taken over after %v", p.KillDaemon())
		m.use(rounds)
		m.close()
		p.VerifyAll()
		_, err = p.Daemon.Do(p.Ctx, "unmount", p.BackingDir) // the process that was started is gone
		p.Must(err)
		p.Eventually("the end of the output", func() bool { return !p.Daemon.Process().Running() })
		m.checkBackingFiles()
	})
}

func fileOf(i int) string { return fmt.Sprintf("many-%02d/file-%05d", i/1000, i) }

// manyOpen is the set of files that a broker has open.
type manyOpen struct {
	*fixture.Plain
	files   []*os.File
	maps    [][]byte
	locked  []*os.File // flock, POSIX, open file description
	seconds []*os.File // of the same files
	rounds  int
}

// lookUpAll makes the kernel look up all inodes.
func (m *manyOpen) lookUpAll() {
	m.T.Helper()
	began := time.Now()
	for i := range knownFiles {
		if _, err := os.Lstat(m.View(fileOf(i))); err != nil {
			m.T.Fatal(err)
		}
	}
	m.T.Logf("%d files were looked up in %v", knownFiles, time.Since(began))
}

func (m *manyOpen) open() {
	m.T.Helper()
	for i := range openFiles {
		f, err := os.OpenFile(m.View(fileOf(i*(knownFiles/openFiles))), os.O_RDWR, 0)
		m.Must(err)
		m.files = append(m.files, f)
	}
}

// lock takes a lock of each kind.
func (m *manyOpen) lock() {
	m.T.Helper()
	for i := range 3 {
		name := m.View(fileOf(1 + i)) // not among those that are open
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		m.Must(err)
		m.locked = append(m.locked, f)
		f, err = os.OpenFile(name, os.O_RDWR, 0)
		m.Must(err)
		m.seconds = append(m.seconds, f)
	}
	m.Must(unix.Flock(int(m.locked[0].Fd()), unix.LOCK_EX|unix.LOCK_NB))
	m.Must(unix.FcntlFlock(m.locked[1].Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 1, Len: 5}))
	m.Must(unix.FcntlFlock(m.locked[2].Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 1, Len: 5}))
}

// stillLocked checks that the locks cannot be acquired a second time.
func (m *manyOpen) stillLocked() {
	m.T.Helper()
	if err := unix.Flock(int(m.seconds[0].Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
		m.T.Errorf("flock gives a lock twice: %v", err)
	}
	for _, f := range m.seconds[1:] {
		if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 0, Len: 2}); !errors.Is(err, unix.EAGAIN) {
			m.T.Errorf("%s: fcntl gives a lock twice: %v", f.Name(), err)
		}
	}
}

// indexBytes is the size of an index as a broker maps it.
const indexBytes = 3 * 4096

// mapIndexes maps files and closes them, as a broker does with its indexes.
func (m *manyOpen) mapIndexes() {
	m.T.Helper()
	for i := range mappings {
		f, err := os.OpenFile(m.View(indexOf(i)), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
		m.Must(err)
		m.Must(f.Truncate(indexBytes))
		b, err := unix.Mmap(int(f.Fd()), 0, indexBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		m.Must(err)
		m.Must(f.Close())
		m.maps = append(m.maps, b)
	}
}

func indexOf(i int) string { return fmt.Sprintf("mapped-%03d.index", i) }

// use performs a broker's operations on all open files.
func (m *manyOpen) use(round int) {
	m.T.Helper()
	m.rounds = round + 1
	began := time.Now()
	mustReturn(m.Plain, "the use of all that is open", func() error {
		for i, f := range m.files {
			if err := m.useFile(i, f, round); err != nil {
				return fmt.Errorf("%s: %w", f.Name(), err)
			}
		}
		for i, b := range m.maps {
			if err := m.useMapping(i, b, round); err != nil {
				return fmt.Errorf("%s: %w", indexOf(i), err)
			}
		}
		return nil
	})
	m.stillLocked()
	mustReturn(m.Plain, "lookups", func() error {
		for i := round; i < knownFiles; i += 100 {
			if _, err := os.Lstat(m.View(fileOf(i))); err != nil {
				return err
			}
		}
		return nil
	})
	if entries, err := os.ReadDir(m.View("many-03")); err != nil || len(entries) != 1000 {
		m.T.Errorf("a directory of 1000 names has %d, %v", len(entries), err)
	}
	m.T.Logf("all was used in %v", time.Since(began))
}

func (m *manyOpen) useFile(i int, f *os.File, round int) error {
	name := fileOf(i * (knownFiles / openFiles))
	if err := fixture.ErrorOf(f.WriteAt([]byte{byte(round)}, int64(len(name)+round))); err != nil {
		return err
	}
	if i%10 == 0 {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return fixture.CheckContent(f, openContent(name, round+1))
}

func openContent(name string, rounds int) []byte {
	b := []byte(name)
	for i := range rounds {
		b = append(b, byte(i))
	}
	return b
}

// useMapping verifies the earlier writes and writes again. It syncs some writes and leaves the rest
// dirty.
func (m *manyOpen) useMapping(i int, b []byte, round int) error {
	if !bytes.Equal(b, mappedContent(i, round)) {
		return errors.New("other bytes than those that were written")
	}
	copy(b, mappedContent(i, round+1))
	if i%2 == 0 {
		return unix.Msync(b, unix.MS_SYNC)
	}
	return nil
}

func mappedContent(i, rounds int) []byte {
	b := make([]byte, indexBytes)
	for r := range rounds {
		copy(b[r*100:], fmt.Sprint("round ", r, " of ", i))
		copy(b[indexBytes-1000+r*100:], fmt.Sprint("round ", r, " of ", i))
	}
	return b
}

// close releases all files.
func (m *manyOpen) close() {
	for _, f := range append(append(m.files, m.locked...), m.seconds...) {
		_ = f.Close() // only read from then on
	}
	for _, b := range m.maps {
		_ = unix.Munmap(b)
	}
	m.files, m.locked, m.seconds, m.maps = nil, nil, nil, nil
}

// checkBackingFiles checks the backing files after the unmount.
func (m *manyOpen) checkBackingFiles() {
	m.T.Helper()
	for i := range openFiles {
		name := fileOf(i * (knownFiles / openFiles))
		if got := m.Read(name); !bytes.Equal(got, openContent(name, m.rounds)) {
			m.T.Errorf("%s has %q", name, got)
		}
	}
	for i := range mappings {
		if got := m.Read(indexOf(i)); !bytes.Equal(got, mappedContent(i, m.rounds)) {
			m.T.Errorf("%s has other bytes than those that were written", filepath.Base(indexOf(i)))
		}
	}
}

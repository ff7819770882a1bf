//go:build system

package powercut

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// The files of a disk, in its directory.
const (
	baseFile  = "base"  // the image as it was at first
	stateFile = "state" // the image as it is
	logFile   = "log"   // what was done to it, see entry
	viewDir   = "view"  // where the image is served
)

// These commands freeze the disk.
const (
	atOnce      = "now"
	atEntry     = "at"
	withFlush   = "flush"  // with the first flush from there on
	beforeFlush = "before" // right before it
)

// served is the server process of a disk. It logs each change in order.
type served struct {
	mu      sync.Mutex // guards the fields below; held while the disk is frozen
	log     *bufio.Writer
	entries int
	order   string // the pending freeze command, or empty
	stopAt  int    // freeze no earlier than at this entry count
	thaw    chan struct{}
}

// serveDisk serves the image of the disk in dir, prints "ready", and runs until it is unmounted. It
// reads commands from stdin. A freeze command with a number N freezes the disk after N more log
// entries, and the response is "still" with the number of entries. "thaw" resumes the disk.
func serveDisk(dir string) error {
	state, err := os.OpenFile(filepath.Join(dir, stateFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(dir, logFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	s := &served{log: bufio.NewWriterSize(log, 1<<20), thaw: make(chan struct{})}
	err = loopdisk.Serve(state, filepath.Join(dir, viewDir), s.do, func() {
		fmt.Println("ready")
		go s.orders(os.Stdin) // ends with the process
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(err, s.log.Flush(), log.Close(), state.Close())
}

func (s *served) orders(from io.Reader) {
	for {
		var word string
		if _, err := fmt.Fscan(from, &word); err != nil {
			return // the parent is gone, and so is this process soon
		}
		if word == "thaw" {
			s.thaw <- struct{}{}
			continue
		}
		var at int
		if _, err := fmt.Fscan(from, &at); err != nil {
			return
		}
		if word == atOnce {
			go s.now()
			continue
		}
		s.mu.Lock()
		s.order, s.stopAt = word, s.entries+at
		s.mu.Unlock()
	}
}

// now freezes the disk immediately.
func (s *served) now() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.awaitThaw(); err != nil {
		fmt.Fprintln(os.Stderr, "disk:", err) // the parent waits in vain
	}
}

// do is a loopdisk.Hook. A flush makes all previously completed writes durable.
func (s *served) do(r loopdisk.Request, work func() error) error {
	if r.Kind == loopdisk.Read {
		return work()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Kind == loopdisk.Flush && s.due(beforeFlush) {
		if err := s.awaitThaw(); err != nil {
			return err
		}
	}
	if err := work(); err != nil {
		return err
	}
	return s.note(entry{kind: r.Kind, offset: r.Offset, length: r.Length}, r.Data)
}

// note logs a change of the image. s.mu must be held, and stays held while the disk is frozen.
func (s *served) note(e entry, data []byte) error {
	if err := e.write(s.log, data); err != nil {
		return err
	}
	s.entries++
	if s.due(atEntry) || (e.kind == loopdisk.Flush && s.due(withFlush)) {
		return s.awaitThaw()
	}
	return nil
}

func (s *served) due(order string) bool { return s.order == order && s.entries >= s.stopAt }

// awaitThaw blocks until the disk is thawed. s.mu must be held.
func (s *served) awaitThaw() error {
	s.order = ""
	if err := s.log.Flush(); err != nil {
		return err
	}
	fmt.Printf("still %d\n", s.entries)
	<-s.thaw
	return nil
}

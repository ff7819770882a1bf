package powercut

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/tierfs/tierfs/integration/loopdisk"
)

// The files of a disk, in its directory.
const (
	baseFile  = "base"  // the image as it was at first
	stateFile = "state" // the image as it is
	logFile   = "log"   // what was done to it, see entry
	viewDir   = "view"  // where the image is served
)

// The orders to stand still.
const (
	atOnce      = "now"
	atEntry     = "at"
	withFlush   = "flush"  // with the first flush from there on
	beforeFlush = "before" // right before it
)

// served is the process of a disk, which writes down one by one what changes something.
type served struct {
	mu      sync.Mutex // guards what follows; held while the disk stands still
	log     *bufio.Writer
	entries int
	order   string // how the disk is to stand still, "" = not at all
	stopAt  int    // not before there are so many entries
	thaw    chan struct{}
}

// serveDisk serves the image of the disk in dir, says "ready" on stdout, and goes on until it is
// unmounted. Orders come on stdin: one of those above with a number N makes the disk stand still
// after N more entries of its log, and is answered by "still" and the number of its entries; "thaw"
// lets it go on.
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

// now stands still at once.
func (s *served) now() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.stand(); err != nil {
		fmt.Fprintln(os.Stderr, "disk:", err) // the parent waits in vain
	}
}

// do is a loopdisk.Hook: what was answered before a flush is safe from then on.
func (s *served) do(r loopdisk.Request, work func() error) error {
	if r.Kind == loopdisk.Read {
		return work()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Kind == loopdisk.Flush && s.due(beforeFlush) {
		if err := s.stand(); err != nil {
			return err
		}
	}
	if err := work(); err != nil {
		return err
	}
	return s.note(entry{kind: r.Kind, offset: r.Offset, length: r.Length}, r.Data)
}

// note writes down what was done to the image. s.mu is held, and kept while the disk stands still.
func (s *served) note(e entry, data []byte) error {
	if err := e.write(s.log, data); err != nil {
		return err
	}
	s.entries++
	if s.due(atEntry) || e.kind == loopdisk.Flush && s.due(withFlush) {
		return s.stand()
	}
	return nil
}

func (s *served) due(order string) bool { return s.order == order && s.entries >= s.stopAt }

// stand stands still until the thaw. s.mu is held.
func (s *served) stand() error {
	s.order = ""
	if err := s.log.Flush(); err != nil {
		return err
	}
	fmt.Printf("still %d\n", s.entries)
	<-s.thaw
	return nil
}

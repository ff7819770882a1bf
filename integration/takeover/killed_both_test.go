//go:build nightly

package takeover

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// TestKilledBoth kills the supervisor and the daemon together, at random moments. No acknowledged
// write is lost in write-through mode, and no synced write is lost in write-back mode.
func TestKilledBoth(t *testing.T) {
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		rounds := 4
		if fixture.Soak() {
			rounds = 50
		}
		p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "cold", "held")
		random := seedtest.Rand(t)
		for round := range rounds {
			p.MountAs(mode)
			p.Evict()
			writers := []*ackedWriter{
				{name: fmt.Sprint("plain-", round)}, {name: fmt.Sprint("synced-", round), sync: true}, {name: fmt.Sprint("names-", round), sync: true, names: true},
			}
			var running sync.WaitGroup
			for _, w := range writers {
				running.Go(func() { w.write(p) })
			}
			for _, w := range writers {
				p.Eventually(w.name+" has written", w.begun.Load)
			}
			time.Sleep(time.Duration(100+random.IntN(500)) * time.Millisecond) // a random moment
			p.Must(p.Daemon.Kill())
			for _, w := range writers {
				w.over.Store(true)
			}
			mustReturn(p, "the writers", func() error { running.Wait(); return nil })
			for _, w := range writers {
				if !dead(w.ended) && !errors.Is(w.ended, unix.EIO) {
					t.Errorf("%s ended with %v", w.name, w.ended)
				}
				if w.sync || mode == "through" {
					w.isIn(p, p.Path(""))
				}
			}
			p.MountAs(mode)
			p.VerifyAll()
			for _, w := range writers {
				if w.sync || mode == "through" {
					w.isIn(p, p.BackingDir)
				}
			}
			p.Stop()
		}
	})
}

// ackedWriter records which writes were acknowledged.
type ackedWriter struct {
	name  string
	sync  bool        // each record is synced before it counts
	names bool        // each record is a file
	acked int         // records
	begun atomic.Bool // a record is acknowledged
	over  atomic.Bool
	ended error
}

const recordBytes = 3000

func (l *ackedWriter) record(i int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%-10s%10d", l.name, i), recordBytes/20)
}

// write writes until an error.
func (l *ackedWriter) write(p *fixture.Plain) {
	var f *os.File
	if !l.names {
		f, l.ended = os.OpenFile(p.View(l.name), os.O_WRONLY|os.O_CREATE|unix.O_APPEND, 0o644)
		if l.ended != nil {
			return
		}
		defer f.Close()
	}
	for {
		if l.names {
			l.ended = l.file(p, l.acked)
		} else {
			l.ended = l.append(f)
		}
		if l.ended != nil {
			return
		}
		if !l.names && l.over.Load() { // in write-back mode, only an fsync reveals that the mount is dead
			l.ended = f.Sync()
			return
		}
		l.acked++
		l.begun.Store(true)
	}
}

func (l *ackedWriter) append(f *os.File) error {
	err := fixture.ErrorOf(f.Write(l.record(l.acked)))
	if err == nil && l.sync {
		err = f.Sync()
	}
	return err
}

// file writes a file as brokers write checkpoints: under a temporary name, followed by a rename.
func (l *ackedWriter) file(p *fixture.Plain, i int) error {
	name := p.View(fmt.Sprint(l.name, "-", i))
	f, err := os.Create(name + ".tmp")
	if err != nil {
		return err
	}
	_, err = f.Write(l.record(i))
	if err = errors.Join(err, f.Sync(), f.Close(), os.Rename(name+".tmp", name)); err != nil {
		return err
	}
	dir, err := os.Open(p.BackingDir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// isIn checks that all acknowledged records exist.
func (l *ackedWriter) isIn(p *fixture.Plain, dir string) {
	p.T.Helper()
	var whole []byte
	var err error
	if !l.names {
		whole, err = os.ReadFile(dir + "/" + l.name)
		p.Must(err)
	}
	for i := range l.acked {
		got := whole
		if l.names {
			got, err = os.ReadFile(fmt.Sprint(dir, "/", l.name, "-", i))
			p.Must(err)
		} else if len(got) >= (i+1)*recordBytes {
			got = got[i*recordBytes : (i+1)*recordBytes]
		}
		if !bytes.Equal(got, l.record(i)) {
			p.T.Errorf("%s: record %d of %d is lost or wrong (%d bytes in all)", l.name, i, l.acked, len(whole))
			return
		}
	}
}

//go:build nightly

package kernels

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestWriterUnderKills repeatedly kills the daemon under a writer and reader, in both write modes.
// No call may fail, and no byte may be wrong.
func TestWriterUnderKills(t *testing.T) {
	for _, writes := range []string{"through", "writeback"} {
		t.Run(writes, func(t *testing.T) {
			t.Parallel()
			m := newMount(t, writes)
			over, ended := make(chan struct{}), make(chan error, 1)
			random := seedtest.Rand(t)
			w := &writer{dir: m.backingDir, random: rand.New(rand.NewPCG(random.Uint64(), 0))}
			go func() { ended <- w.run(over) }()
			var longest time.Duration
			for range kills(t) {
				time.Sleep(time.Duration(random.IntN(50)) * time.Millisecond) // a random moment
				from, began := m.daemon.Log().Len(), time.Now()
				_, err := m.daemon.KillRole(daemon.Serves)
				check(t, err)
				check(t, m.daemon.Log().Await(m.ctx, m.daemon.Process(), from, "took the mount over"))
				longest = max(longest, time.Since(began))
			}
			close(over)
			select {
			case err := <-ended:
				if err != nil {
					t.Errorf("the writer, after %d rounds: %v", w.rounds, err)
				}
			case <-time.After(wait.Timeout()):
				t.Fatal("the writer hangs")
			}
			t.Logf("%d rounds of the writer, longest takeover %v, longest call %v", w.rounds, longest, w.longest)
			check(t, m.daemon.Stop())
			if got, err := os.ReadFile(m.path("written")); err != nil || !bytes.Equal(got, w.want) {
				t.Errorf("the backing file has %d bytes of %d, %v", len(got), len(w.want), err)
			}
		})
	}
}

// A writer appends to a file, and now and then overwrites, syncs, reads past the page cache, and
// replaces another file.
type writer struct {
	dir     string
	random  *rand.Rand
	want    []byte // what the file must hold
	rounds  int
	longest time.Duration // of a round
}

// run ends with the first error, or when over is closed.
func (w *writer) run(over <-chan struct{}) error {
	f, err := os.Create(w.dir + "/written")
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		select {
		case <-over:
			return errors.Join(f.Sync(), w.compare(f))
		default:
		}
		began := time.Now()
		if err := w.round(f); err != nil {
			return err
		}
		w.longest = max(w.longest, time.Since(began))
		w.rounds++
	}
}

// mostWritten is the size at which the writer starts over.
const mostWritten = 4 << 20

func (w *writer) round(f *os.File) error {
	data := bytes.Repeat(fmt.Appendf(nil, "%10d", w.rounds), 1+w.random.IntN(1000))
	at := len(w.want)
	switch {
	case at > mostWritten:
		if err := f.Truncate(0); err != nil {
			return err
		}
		w.want, at = nil, 0
	case w.rounds%3 == 0 && at > len(data):
		at = w.random.IntN(at - len(data)) // detects an old write that is replayed
	}
	if _, err := f.WriteAt(data, int64(at)); err != nil {
		return err
	}
	w.want = append(w.want, make([]byte, max(0, at+len(data)-len(w.want)))...)
	copy(w.want[at:], data)
	if w.rounds%20 != 0 {
		return nil
	}
	return errors.Join(w.compare(f), w.replace(data))
}

// compare reads the file past the page cache.
func (w *writer) compare(f *os.File) error {
	if err := errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)); err != nil {
		return err
	}
	got := make([]byte, len(w.want)+1)
	n, err := f.ReadAt(got, 0)
	if !errors.Is(err, io.EOF) || !bytes.Equal(got[:n], w.want) {
		return fmt.Errorf("round %d: the file has %d bytes instead of %d, or others: %w", w.rounds, n, len(w.want), err)
	}
	return nil
}

// replace writes a small file as brokers write checkpoints.
func (w *writer) replace(data []byte) error {
	path := w.dir + "/checkpoint"
	if err := errors.Join(os.WriteFile(path+".tmp", data, 0o644), os.Rename(path+".tmp", path)); err != nil {
		return err
	}
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, data) {
		err = errors.New("the replaced file has other bytes")
	}
	return err
}

//go:build ci

package fs

import (
	"bytes"
	"os"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// While the store does not answer, only the writer into an evicted segment waits, and can be
// killed. Other uses of the file and its directory wait for a few seconds at most. When the store
// is back, the written bytes are in the file.
func TestWriteWhileStoreHangs(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode func(*mountConfig)) {
		const size = 300000
		m := tieredTest(t, mode, func(c *mountConfig) { c.options.FetchTimeout = -1 }) // no timeout releases the others
		m.fill(2, size)
		written, removed := m.path(segmentPath(0)), m.path(segmentPath(1000))
		for _, path := range []string{written, removed} { // open for writing, as in a broker
			opened, err := os.OpenFile(path, os.O_RDWR, 0)
			check(t, err)
			defer opened.Close()
		}
		if n := m.tierOut(); n != 2 {
			t.Fatalf("%d evicted", n)
		}
		store := m.hang()
		victims := []launched{launch(t, child("write", written, "5", "victim")), launch(t, child("write", removed, "5", "victim"))}
		survivor := launch(t, child("write", written, "100", "survivor"))
		wait.Eventually(t, "the writes", func() bool { return store.requests.Load() >= 2 })
		others := []launched{
			launch(t, command("head", "-c", "10", written)),
			launch(t, command("sync", "-f", m.mnt)),
			launch(t, command("rm", removed)),
			launch(t, command("touch", m.path("t-0", "new"))),
		}
		for _, p := range others {
			check(t, p.ends(t))
		}
		for _, p := range victims {
			check(t, p.Process.Kill())
			_ = p.ends(t)
		}
		select {
		case err := <-survivor.ended:
			t.Fatalf("the other writer has ended: %v", err)
		default:
		}
		store.resume()
		check(t, <-survivor.ended)
		dropPages(t, written)
		got, err := os.ReadFile(written)
		want := pattern(size, 0)
		copy(want[100:], "survivor")
		if !bytes.Equal(got, want) || err != nil {
			t.Errorf("%d bytes, as written: %v, %v", len(got), bytes.Equal(got, want), err)
		}
	})
}

//go:build system

package fs

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// Data that write(2) has put into an uploaded segment just before its eviction reaches the file
// without the store, which hangs from then on.
func TestWriteBeforeEviction(t *testing.T) {
	const size = 300000
	m := tieredTest(t, withWriteback, func(c *mountConfig) { c.fs.writebackTimeout = time.Second })
	m.fill(2, size)
	var opened []*os.File
	for _, start := range []int{0, 1000} { // open for writing, as in a broker
		f, err := os.OpenFile(m.path(segmentPath(start)), os.O_RDWR, 0)
		check(t, err)
		defer f.Close()
		opened = append(opened, f)
	}
	p := m.volume.Table.Partitions()[0]
	for _, s := range p.Segments()[:2] {
		check(t, m.upload(t.Context(), p, s))
	}
	check(t, command("cat", opened[0].Name(), opened[1].Name()).Run()) // the pages are cached
	writes := m.count(metrics.OpWrite)
	_, err := opened[1].WriteAt([]byte("acknowledged"), 100)
	check(t, err)
	if m.count(metrics.OpWrite) != writes {
		t.Fatal("the kernel has sent the write already")
	}
	for i, want := range []volume.State{volume.Remote, volume.Local} {
		s := p.Segments()[i]
		if err := m.volume.Transfers.Evict(t.Context(), p, s); !harmless(err) {
			t.Fatal(err)
		}
		if got := s.File.State(); got != want {
			t.Errorf("segment %d is %v, want %v", i, got, want)
		}
	}
	m.hang()
	check(t, launch(t, child("fsync", opened[1].Name())).ends(t))
	dropPages(t, opened[1].Name())
	got, err := os.ReadFile(opened[1].Name())
	want := pattern(size, 1)
	copy(want[100:], "acknowledged")
	if !bytes.Equal(got, want) || err != nil {
		t.Errorf("%d bytes, as written: %v, %v", len(got), bytes.Equal(got, want), err)
	}
}

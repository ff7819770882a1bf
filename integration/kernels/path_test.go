//go:build nightly

package kernels

import (
	"os"
	"testing"
)

// TestMainPath checks that segments written through the mount are uploaded, evicted and read back
// from the store. The kernel must allow the write-back cache.
func TestMainPath(t *testing.T) {
	t.Parallel()
	m := newMount(t, "writeback")
	logs := m.produce("orders-0", 4)
	open := map[string]*os.File{} // brokers keep their segments open
	for path := range logs {
		f, err := os.Open(path)
		check(t, err)
		defer f.Close()
		open[path] = f
	}
	t.Log(m.tierfs("evict", "--all", m.backingDir))
	s, err := m.daemon.Status(m.ctx)
	check(t, err)
	t.Logf("writes: %s, segments: %v", s.Writes, s.Segments)
	if s.Writes != "writeback" {
		t.Errorf("the mode is %s; want writeback", s.Writes)
	}
	if s.Segments["remote"] != 3 {
		t.Errorf("segments by state: %v; want 3 remote", s.Segments)
	}
	for path, want := range logs {
		m.readCold(path, want)
		got := make([]byte, len(want))
		if _, err := open[path].ReadAt(got, 0); err != nil || string(got) != string(want) {
			t.Errorf("%s, by the handle from before: %v", path, err)
		}
	}
	for _, f := range open {
		check(t, f.Close())
	}
	check(t, m.daemon.Stop())
}

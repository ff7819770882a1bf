package volume

import (
	"os"
	"path/filepath"
	"testing"
)

// A restore treats a log without a first timestamp as empty, and ignores its uploads.
func TestIggyManifestWithUnreadableFirstSegment(t *testing.T) {
	for what, damage := range map[string]func(file string) error{
		"removed by retention meanwhile": os.Remove,
		"damaged header":                 func(file string) error { return os.WriteFile(file, make([]byte, 4096), 0o644) },
	} {
		runInBubble(t, what, func(t *testing.T) {
			w := newWorld(t, 0)
			becomeIggy(w)
			w.do(w.upload(iggyPartition, w.starts[1]))
			want := w.segment(iggyPartition, w.starts[1]).Record.FirstTimestamp
			w.do(damage(filepath.Join(w.path, iggyPartition, name(0))))
			m, _, err := w.v.Manifest()
			w.do(err)
			if got := m.Logs[iggyPartition]; got.FirstTimestamp != want || want == 0 {
				t.Errorf("the log is %+v, want the first timestamp %d", got, want)
			}
		})
	}
}

package volume

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// A gap in Iggy's offsets counts as damage unless the segment after it has an anchor file. An
// eviction does not touch the anchor.
func TestGapWithAnchor(t *testing.T) {
	for _, c := range []struct {
		name       string
		anchored   []int // which of three segments have an anchor; the second one is missing
		unverified bool
	}{
		{"no anchor", nil, true},
		{"an anchor before the gap", []int{0}, true},
		{"an anchor after the gap", []int{2}, false},
	} {
		runInBubble(t, c.name, func(t *testing.T) {
			w := newWorld(t, 0)
			becomeIggy(w)
			w.close()
			for _, suffix := range []string{".log", ".index"} {
				w.do(os.Remove(filepath.Join(w.path, iggyPartition, segment.FormatBaseOffset(w.starts[1])+suffix)))
			}
			for _, i := range c.anchored {
				w.write(iggyPartition+"/"+segment.FormatBaseOffset(w.starts[i])+".anchor", []byte("anchor"))
			}
			w.open()
			u, err := w.prepare(w.partition(iggyPartition), w.segment(iggyPartition, 0))
			w.do(err)
			if (u.Anomaly != nil) != c.unverified || (c.unverified && !strings.Contains(u.Anomaly.Error(), string(layout.Gap))) {
				t.Errorf("the upload finds: %v", u.Anomaly)
			}
			w.do(u.Abort())
			u.Close()

			w.do(w.upload(iggyPartition, 0))
			w.do(evictIggy(w))
			w.wantContent(w.dir(iggyPartition), name(0), w.logs[0])
			for _, i := range c.anchored {
				w.wantContent(w.dir(iggyPartition), segment.FormatBaseOffset(w.starts[i])+".anchor", []byte("anchor"))
			}
		})
	}
}

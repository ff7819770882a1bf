//go:build system

package deleted

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume"
)

// replaceEpochs writes each version of the leader epochs as Kafka does. A version has the form
// "0 0,1 20".
func (b *broker) replaceEpochs(versions ...string) {
	b.t.Helper()
	const temporary = bucket.LeaderEpochFile + ".tmp"
	for _, version := range versions {
		entries := strings.FieldsFunc(version, func(r rune) bool { return r == ',' })
		b.must(os.WriteFile(filepath.Join(b.Dir, partition, temporary), fmt.Appendf(nil, "0\n%d\n%s\n", len(entries), strings.Join(entries, "\n")), 0o644))
		b.In(partition, func(d volume.Dir) { b.must(b.volume.Namespace.Rename(d, temporary, d, bucket.LeaderEpochFile, 0)) })
	}
}

// produceIn is produce for a leader epoch.
func (b *broker) produceIn(epoch uint32, end uint64) {
	for base := b.end; base < end; base += perBatch {
		data := batch(base)
		binary.BigEndian.PutUint32(data[12:], epoch) // no checksum covers the epoch
		b.appendTo(partition, backing.SegmentName(b.active), data)
	}
	b.commit(end)
}

// The offsets 0 to 39 are of epoch 0, and epoch 3 has those from 40 on. Retention removes the former,
// and trims the only entries that show the leader change.
func TestLeaderChangeInTheHistory(t *testing.T) {
	for name, tc := range map[string]struct {
		versions []string
		finding  bool
	}{
		"at a segment boundary":           {[]string{"0 0,3 40", "3 40"}, false},
		"in a log that is empty":          {[]string{"0 40", "3 40"}, false},
		"several times in an empty log":   {[]string{"0 40", "1 40", "2 40", "3 40"}, false},
		"after an unconfirmed one":        {[]string{"2 40", "3 40"}, true},
		"the replica has lost its epochs": {[]string{"0 40", "", "3 40"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				a := w.keeping("a", 1)
				a.replaceEpochs(tc.versions...)
				a.renameSegments("", ".deleted", 0, 10, 20, 30)
				a.unlinkSegments(0, 10, 20, 30)
				a.remount()
				a.produceIn(3, 50)
				a.roll()
				w.after(settle)

				for _, q := range []catalog.AttachQuery{{IncludeRemoved: true}, {Start: new(uint64(0))}} {
					q.Name = partition
					l, err := w.catalog().OpenLog(t.Context(), q)
					w.must(err)
					if l.Start != 0 || l.End() != 50 || (len(l.Findings()) > 0) != tc.finding {
						t.Errorf("IncludeRemoved is %t: the log has %d to %d, with %v", q.IncludeRemoved, l.Start, l.End(), l.Findings())
					}
				}

				w.after(period + settle)
				if keys := w.keys("/history-"); len(keys) > 0 {
					t.Errorf("after the period, the store has %q", keys)
				}
			})
		})
	}
}

// Only a version that no longer shows where an epoch began causes a history manifest.
func TestLeaderChangeWithoutHistory(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		a := w.keeping("a", 1)
		a.replaceEpochs("1 0", "2 0", "2 0,3 40", "2 5,3 40", "2 5,4 40")
		w.after(settle)
		if keys := w.keys("/history-"); len(keys) > 0 {
			t.Errorf("the store has %q", keys)
		}
	})
}

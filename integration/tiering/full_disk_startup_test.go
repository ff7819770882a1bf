//go:build nightly

package tiering

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// fullStart describes a broker with all its files on one disk, and the free space at each of its
// restarts.
type fullStart struct {
	kind   disktest.Kind
	writes string
	free   []int64 // bytes
	ends   []string
}

func fullStarts(all bool) (list []fullStart) {
	if !all {
		return []fullStart{{disktest.Ext4, "writeback", []int64{0}, []string{brokerRestarts}}}
	}
	for _, kind := range disktest.Kinds() {
		for _, writes := range []string{"writeback", "through"} {
			list = append(list, fullStart{kind, writes, []int64{0, 4 << 10, 1 << 20, 5 << 20, 18 << 20, 40 << 20, 60 << 20}, []string{brokerRestarts, brokerKilled}})
		}
	}
	return list
}

// fullStartDisk is the size in bytes of a disk that is large enough for the maximum write-back
// reserve.
const fullStartDisk = 5 << 30

// TestStartOnFullDisk restarts a broker on a nearly full disk, with the cluster metadata on the
// same mount. No topic or record may be lost: the broker either starts, or exits before it changes
// anything and has all data at the next startup with free space.
func TestStartOnFullDisk(t *testing.T) {
	t.Parallel()
	for _, c := range fullStarts(fixture.Soak()) {
		t.Run(fmt.Sprint(c.kind, " ", c.writes), func(t *testing.T) {
			t.Parallel()
			p := newPlaceOf(t, c.kind, fullStartDisk, false)
			f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{
				Root: p.root, SeparateMountpoint: true, Mount: fmt.Sprintf("writes = %q\n", c.writes), Broker: map[string]string{"metadata.log.dir": filepath.Join(p.root, "view")},
			})
			l := &life{Rig: f.Rig, t: t, ctx: f.Ctx, place: p}
			l.must(l.Up(l.ctx))
			for _, free := range c.free {
				for _, ends := range c.ends {
					t.Run(fmt.Sprintf("%s with %d KiB", ends, free>>10), func(t *testing.T) {
						l.t, l.ends = t, ends
						l.restartWith(free)
					})
				}
			}
		})
	}
}

// restartWith creates a topic, fills the disk except for free bytes, and restarts the broker. It
// then frees the space, starts the broker again and reads every topic.
func (l *life) restartWith(free int64) {
	l.t.Helper()
	topic := fmt.Sprintf("%s-%d", strings.ReplaceAll(l.ends, " ", "-"), free)
	l.create(topic, 300)
	l.place.leaveOnly(l.t, free)
	from := l.Broker.Log().Len()
	if l.ends == brokerKilled {
		l.must(l.Broker.Kill())
	} else {
		l.must(l.Broker.Stop())
	}
	l.place.leaveOnly(l.t, free) // the shutdown freed some space, or the filler's blocks were allocated late
	ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
	defer cancel()
	err := l.Broker.Start(ctx)
	l.t.Logf("it starts: %v", err == nil)
	if err == nil && fixture.Soak() { // records acknowledged now must survive too
		l.t.Logf("it serves: %v", l.serves())
		r, err := l.Do(l.ctx, "produce", "topic="+topic, "records=2", "timeout=5000")
		l.t.Log("records: ", r, err)
	}
	output := l.Broker.Log().Text()[from:]
	for _, cut := range []string{"Corruption found", "Deleting the corrupt segment", "as a stray log"} {
		if strings.Contains(output, cut) {
			l.t.Errorf("the broker says %q", cut)
		}
	}
	l.must(l.Broker.Stop())
	l.place.freeSpace(l.t)
	if l.t.Failed() || err != nil {
		l.t.Log(fixture.Warnings(l.Broker.Log()))
	}
	l.must(l.Broker.Start(l.ctx))
	for _, topic := range l.topics {
		if _, err := l.Do(l.ctx, "consume", "topic="+topic); err != nil {
			l.t.Errorf("%s: %v", topic, err)
		}
	}
}

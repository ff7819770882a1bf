package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// fullStart is a broker, all that it has on one disk, and how often it is restarted there with how
// little room.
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

// fullStartDisk is the size in bytes of a disk on which the reserve for late writes is as large as
// on any larger one.
const fullStartDisk = 5 << 30

// TestStartOnFullDisk guards that a broker which is restarted on a nearly full disk, its cluster's
// metadata on the same mount, loses no topic and no record: it starts, or it ends before it has
// changed anything, and the next start with room has all.
func TestStartOnFullDisk(t *testing.T) {
	t.Parallel()
	for _, c := range fullStarts(soak()) {
		t.Run(fmt.Sprint(c.kind, " ", c.writes), func(t *testing.T) {
			t.Parallel()
			p := newPlaceOf(t, c.kind, fullStartDisk, false)
			f := newFixture(t, fsStore(t), rig.Options{
				Root: p.root, Apart: true, Mount: fmt.Sprintf("writes = %q\n", c.writes), Broker: map[string]string{"metadata.log.dir": filepath.Join(p.root, "view")},
			})
			l := &life{Rig: f.Rig, t: t, ctx: f.ctx, place: p}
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

// restartWith makes a topic, leaves so many bytes of the disk free, restarts the broker, gives the
// room back, starts the broker again and reads every topic.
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
	l.place.leaveOnly(l.t, free) // the end has freed some, or the filler's own blocks came late
	ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
	defer cancel()
	err := l.Broker.Start(ctx)
	l.t.Logf("it starts: %v", err == nil)
	if err == nil && soak() { // what it acknowledges now has to be there, too
		l.t.Logf("it serves: %v", l.serves())
		r, err := l.Do(l.ctx, "produce", "topic="+topic, "records=2", "timeout=5000")
		l.t.Log("records: ", r, err)
	}
	said := l.Broker.Log().Text()[from:]
	for _, cut := range []string{"Corruption found", "Deleting the corrupt segment", "as a stray log"} {
		if strings.Contains(said, cut) {
			l.t.Errorf("the broker says %q", cut)
		}
	}
	l.must(l.Broker.Stop())
	l.place.giveBack(l.t)
	if l.t.Failed() || err != nil {
		l.t.Log(alarming(l.Broker.Log()))
	}
	l.must(l.Broker.Start(l.ctx))
	for _, topic := range l.topics {
		if _, err := l.Do(l.ctx, "consume", "topic="+topic); err != nil {
			l.t.Errorf("%s: %v", topic, err)
		}
	}
}

package clusterwatch

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// Three mounts start at different times. Each has the only replica of a partition that gets a record
// in every second, and its broker writes a checkpoint in every fifth.
func TestPointIsCompleteWithin20Seconds(t *testing.T) {
	inWorld(t, func(w *world) {
		ctx, cancel := context.WithCancel(w.t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		var brokers []*broker
		for i := range 3 {
			time.Sleep(29 * time.Second)
			b := w.newBroker(fmt.Sprint("b", i))
			m := w.mount(b.ID.Name)
			points := &backup.Points{Newest: m.NewestPoint, Checkpointed: b.checkpointed}
			running.Go(func() { m.Run(ctx) })
			running.Go(func() {
				backup.New(backup.Options{Volume: b, Store: bucket.Plain(w.store), Interval: interval, Points: points}).Run(ctx)
			})
			brokers = append(brokers, b)
		}
		for second := range 200 {
			time.Sleep(time.Second)
			for i, b := range brokers {
				w.produce(w.producer, b.ID.Name)
				b.append((second+i)%5 == 0)
			}
			if time.Now().Second() == 20 {
				w.wantComplete(brokers)
			}
		}
	})
}

// broker has partition 1 of the topic with its name.
type broker struct {
	*backuptest.Volume
	log        *backuptest.Partition
	checkpoint time.Time
}

func (w *world) newBroker(name string) *broker {
	w.create(name, "-1")
	v := backuptest.NewVolume(name)
	return &broker{Volume: v, log: v.Create(name+"-1", name, 0)}
}

func (b *broker) append(checkpoint bool) {
	b.Change(func() {
		b.log.Append(kafka.EncodeBatch(b.log.End, time.Now(), [][]byte{nil}))
		if checkpoint {
			b.log.Watermark = b.log.End
			b.checkpoint = time.Now()
		}
	})
}

func (b *broker) checkpointed() (at time.Time) {
	b.Change(func() { at = b.checkpoint })
	return at
}

// wantComplete checks that the store has the point of this minute, and its records.
func (w *world) wantComplete(brokers []*broker) {
	p := w.newestPoint()
	if !p.State.Captured.Truncate(time.Second).Equal(time.Now().Truncate(interval)) {
		w.t.Errorf("at %v, the newest point is of %v", time.Now(), p.State.Captured)
	}
	c, err := catalog.Open(w.t.Context(), catalog.Options{Store: bucket.Plain(w.store), Prefix: "p", SharePrefix: "p"})
	w.do(err)
	for _, b := range brokers {
		l, err := c.OpenLog(w.t.Context(), catalog.ReadQuery{Partition: catalog.Partition{Name: b.ID.Name + "-1"}})
		w.do(err)
		if end := logsOf(p, b.ID.Name)[1].End; end == 0 || int64(l.End()) < end {
			w.t.Errorf("at %v, %s ends at %d in the store, and at %d in the point", time.Now(), l.Name, l.End(), end)
		}
	}
}

package replicaseed

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// A Follower implements [seed.Automatic] for a volume whose automatic seeding is off. It keeps the
// replicas that Kafka copies from filling the disk, as a [Seeder] does. It seeds and counts nothing,
// and the broker never waits for it.
type Follower struct {
	catchUp catchUp
	created chan struct{} // capacity 1; signals a new directory
}

// NewFollower returns a Follower, without reading a file or sending a request. The caller must call
// Run.
func NewFollower(o Options) *Follower {
	return &Follower{catchUp: catchUp{table: o.Volume.Table, kafka: newConnection(o)}, created: make(chan struct{}, 1)}
}

// Run follows the new replicas until they are in sync, and returns when ctx ends. It asks Kafka at
// once after an idle period, and otherwise once per tick.
func (f *Follower) Run(ctx context.Context) {
	defer f.catchUp.kafka.close()
	for {
		if f.catchUp.idle() {
			f.catchUp.kafka.close()
			select {
			case <-ctx.Done():
				return
			case <-f.created:
			}
			continue
		}
		f.catchUp.check(ctx)
		select {
		case <-ctx.Done():
			return
		case <-time.After(tick):
		}
	}
}

// Created implements [seed.Automatic].
func (f *Follower) Created(dir seed.Entry, _ uint32) {
	if _, ok := topicOf(dir.Name); !ok {
		return
	}
	f.catchUp.add(dir.Name, false)
	select {
	case f.created <- struct{}{}:
	default:
	}
}

// Opening implements [seed.Automatic].
func (*Follower) Opening(context.Context, disk.Dir, uint32) {}

// Interrupted implements [seed.Automatic].
func (*Follower) Interrupted(disk.Dir) {}

package replicaseed

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics/status"
)

// openTimeouts times Options.Timeout is how long the store may take to list its volumes. It keeps a
// hung store from using up the budget of a fenced broker.
const openTimeouts = 3

// A batch has the preparations of all replicas that the broker lacked when it created one of them.
// They share one view of the store.
type batch struct {
	began  time.Time
	finder func() (*Finder, error)
	cancel context.CancelFunc // discards the preparations
	// needed is set if the volume has a partition without a leader, which may be offline until this
	// broker has started.
	needed bool
	// indexBytes is the size of the index files of the preparations that have not failed.
	indexBytes atomic.Int64

	// Seeder.mu guards the fields below.
	unused map[string]*preparation // by directory name
	used   time.Time
}

// startBatch starts to prepare the wait's directory, and those that the broker will create next.
func (w *brokerWait) startBatch(ctx context.Context) error {
	var owner unix.Stat_t // the broker's user may differ from the owner of the log directory
	if err := unix.Fstat(w.dir.FD, &owner); err != nil {
		return linux.PathError("stat", w.Name, err)
	}
	b := &batch{began: time.Now(), used: time.Now(), unused: map[string]*preparation{}}
	var missing map[string]assignment
	var cleanups map[string]cleanup
	err := w.request(ctx, func(ctx context.Context) error {
		v, err := w.kafka.describeNew(ctx, nil, w.Name)
		if err != nil {
			return err
		}
		missing, b.needed = w.missing(v)
		topics := map[string]bool{w.topic: true}
		for _, a := range missing {
			topics[a.topic] = true
		}
		cleanups, err = w.kafka.cleanups(ctx, slices.Sorted(maps.Keys(topics)))
		return err
	})
	if err != nil {
		return err
	}
	tieringOff, err := w.tieringOff()
	if err != nil {
		return err
	}

	var background context.Context
	background, b.cancel = context.WithCancel(context.Background())
	names := slices.Collect(maps.Keys(missing))
	b.finder = sync.OnceValues(func() (*Finder, error) { return w.openStore(background, names) })
	w.batches = append(w.batches, b)
	for name, a := range missing {
		w.start(background, &preparation{
			batch: b, name: name, assignment: a, cleanup: cleanups[a.topic], tieringOff: tieringOff(a.topic),
			prepared: seed.Prepared{UID: int(owner.Uid), GID: int(owner.Gid)},
		})
	}
	return nil
}

// missing returns the replicas that may be seeded, and have neither a preparation nor a directory
// other than the wait's. See [batch.needed] for needed.
func (w *brokerWait) missing(v *view) (missing map[string]assignment, needed bool) {
	missing = map[string]assignment{}
	for name, a := range v.replicas {
		exists := name != w.Name && w.exists(name)
		needed = needed || (exists && a.leaderless)
		prepared := slices.ContainsFunc(w.batches, func(b *batch) bool { return b.unused[name] != nil })
		if _, tiered := topicOf(name); tiered && a.lags() && !exists && !prepared {
			missing[name] = a
		}
	}
	return missing, needed
}

// tieringOff returns a function that reports whether an operator has turned tiering off for a topic.
func (s *Seeder) tieringOff() (func(topic string) bool, error) {
	all, err := backing.TieringOff(s.opt.Volume.Disk.State)
	if err != nil {
		return nil, err
	}

	topics := map[string]bool{}
	for _, p := range s.opt.Volume.Table.Partitions() {
		if p.Reason() == status.ReasonTieringOff {
			topics[p.Name().Topic] = true
		}
	}
	return func(topic string) bool { return all || topics[topic] }, nil
}

// openStore checks that the volume can be seeded, and reads the volumes that have the partitions.
func (s *Seeder) openStore(ctx context.Context, names []string) (*Finder, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeouts*s.opt.Timeout)
	defer cancel()
	v := s.opt.Volume
	switch err := v.Seeder.Check(ctx); {
	case err != nil && v.Table.Broker() != nil && v.Member.GroupName() == "":
		return nil, refuse(reasonNotStored, "this volume does not share objects; see store.share")
	case err != nil:
		return nil, err
	}
	return NewFinder(ctx, s.opt.FindOptions, names)
}

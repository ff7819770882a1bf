package replicaseed

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics"
)

// Options configure a [Seeder].
type Options struct {
	FindOptions
	Bootstrap     string    // kafka.bootstrap_servers
	CommandConfig string    // the path of a client.properties file, or ""
	Client        []kgo.Opt // further options of the Kafka clients
	// Timeout is the total of the broker's waits per minute.
	Timeout time.Duration
	// KeepsLocal returns why the mount would not evict the segments of a topic now, or "". A seeded
	// replica has none of them on its disk. It is called in parallel, and only while Run runs.
	KeepsLocal func(topic string, compacted bool) string
	Log        *slog.Logger
	Metrics    *metrics.Seeding
}

const (
	// fencedTimeouts times Options.Timeout is how long a fenced broker may wait per hour.
	fencedTimeouts = 30
	// kafkaBackoff is how long Kafka is not asked after a failure.
	kafkaBackoff = 10 * time.Second
	// idleTimeout is how long a batch, a decision about a topic and the connection are kept after
	// their last use.
	idleTimeout = 20 * time.Second
	// openTimeout is how long after its mkdir an unknown thread counts as the directory's creator.
	// A broker needs longer to restart.
	openTimeout = 3 * time.Second
	// tick is the interval of the background work.
	tick = 5 * time.Second
)

// A Seeder implements [seed.Automatic] for one volume. Its methods may be called in parallel.
type Seeder struct {
	opt     Options
	started chan struct{} // closed by Run
	// created is the last new directory, until the broker opens it. Kafka creates one log at a time.
	created atomic.Pointer[newDir]
	tally   tally
	catchUp catchUp

	preparing sync.WaitGroup
	// These semaphores limit the preparations for which the broker is not waiting yet.
	builds, largeBuilds, downloads chan struct{}

	mu              sync.Mutex // guards the fields below
	stopped         bool
	serving, fenced budget
	kafka           connection
	kafkaUsed       time.Time
	kafkaErr        error // of the request at kafkaUsed
	topics          map[string]*knownTopic
	batches         []*batch
}

// newDir is a partition directory that a thread has just created.
type newDir struct {
	seed.Entry
	topic  string
	thread uint32
	at     time.Time
}

// New returns a Seeder, without reading a file or sending a request. The caller must call Run.
func New(o Options) *Seeder {
	kafka := newConnection(o)
	s := &Seeder{
		opt: o, started: make(chan struct{}), kafka: kafka, topics: map[string]*knownTopic{},
		catchUp: catchUp{table: o.Volume.Table, kafka: kafka},
		builds:  make(chan struct{}, maxBuilds), downloads: make(chan struct{}, maxDownloads),
		largeBuilds: make(chan struct{}, maxLargeBuilds),
		serving:     budget{limit: o.Timeout, period: time.Minute}, fenced: budget{limit: fencedTimeouts * o.Timeout, period: time.Hour},
	}
	s.tally.status.Copied = map[string]int64{}
	for _, why := range append(reasons(), "") {
		o.Metrics.Replicas(string(why), 0)
	}
	return s
}

// Timeout returns [Options.Timeout].
func (s *Seeder) Timeout() time.Duration { return s.opt.Timeout }

// Run releases what is no longer used, and follows the new replicas until they are in sync. When
// ctx ends, it discards all preparations and waits for that.
func (s *Seeder) Run(ctx context.Context) {
	close(s.started)
	defer s.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(tick):
		}
		s.expire(time.Now().Add(-idleTimeout))
		s.catchUp.check(ctx)
	}
}

func (s *Seeder) stop() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.expire(time.Now())
	s.catchUp.kafka.close()
	s.preparing.Wait()
}

// expire releases what has not been used since a time.
func (s *Seeder) expire(since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.kafkaUsed.After(since) {
		s.kafka.close()
	}
	maps.DeleteFunc(s.topics, func(_ string, t *knownTopic) bool { return !t.used.After(since) })
	s.batches = slices.DeleteFunc(s.batches, func(b *batch) bool {
		if b.used.After(since) {
			return false
		}
		b.cancel()
		return true
	})
}

// topicOf returns the topic of a directory in the root. ok is false unless the directory is that of
// a replica, and the volume may evict such a partition.
func topicOf(name string) (topic string, ok bool) {
	kafka, err := layout.Find(layout.Kafka, 0) // an empty volume has not detected its layout yet
	if err != nil {
		return "", false
	}
	p, untiered := kafka.Classify(name)
	return p.Topic, untiered == "" && !kafka.Moving(name) && !kafka.ReadsTopic(p.Topic)
}

// Created implements [seed.Automatic].
func (s *Seeder) Created(dir seed.Entry, thread uint32) {
	if topic, ok := topicOf(dir.Name); ok {
		s.created.Store(&newDir{dir, topic, thread, time.Now()})
	}
}

// Opening implements [seed.Automatic]. It ignores an empty directory that another thread has
// created: a starting broker has already read its recovery points, and would download the whole log.
func (s *Seeder) Opening(ctx context.Context, dir disk.Dir, thread uint32) {
	created := s.created.Load()
	if created == nil || created.Handle != dir.Handle || created.thread != thread ||
		!s.created.CompareAndSwap(created, nil) {
		return
	}
	if s.isCopy(dir) {
		s.opt.Log.Info("a new directory is not seeded, because it already has files or no broker is running", "partition", created.Name)
		return
	}
	if thread == 0 && time.Since(created.at) > openTimeout { // the broker is in another PID namespace
		s.copied(created.Name, refuse(reasonRestart, "the broker may have restarted since it created the directory"))
		s.catchUp.add(created.Name, false)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &brokerWait{Seeder: s, newDir: created, dir: dir, began: time.Now(), budget: &s.serving}
	w.run(ctx)
}

// isCopy reports whether a program such as cp is filling a new directory. Kafka creates the leader
// epoch checkpoint before any other file.
func (s *Seeder) isCopy(dir disk.Dir) bool {
	names, _ := linux.Names(dir.FD) // seeding reports an unreadable directory
	return len(names) > 0 || !s.opt.Volume.Seeder.Attached().BrokerRuns()
}

// Interrupted implements [seed.Automatic].
func (s *Seeder) Interrupted(dir disk.Dir) {
	name, err := s.opt.Volume.Disk.PathOf(dir.FD)
	if _, ok := topicOf(name); ok && err == nil {
		s.copied(name, refuse(reasonRestart, "the daemon was replaced while the broker created the directory"))
		s.catchUp.add(name, false)
	}
}

// exists reports whether the volume has a directory of that name.
func (s *Seeder) exists(name string) bool { return s.opt.Volume.Seeder.Attached().Exists(name) }

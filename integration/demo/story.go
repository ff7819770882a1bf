package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// records is how many the demo produces to each topic, of about 4 KiB each.
const records = 18000

// topics are what the demo produces: plain, compressed, and transactional with aborts.
var topics = []struct {
	name             string
	partitions       int32
	payload, produce string
}{
	{groupTopic, groupPartitions, "random", "mode=idempotent"},
	{typoTopic, typoPartitions, "text", "mode=idempotent compression=zstd"},
	{"payments", 1, "random", "mode=txn txn=500 abort=5"},
}

// story is the demo's sequence of steps. Each step announces its result, and fails if the result
// differs.
type story struct {
	rig     *rig.Rig
	options rig.Options // of rig
	store   rig.Store
	started time.Time
	full    int64    // bytes that the directory took before the eviction
	open    []string // the broker's descriptors of segments
	// committed has the offsets of the consumer group before the disaster.
	committed map[int32]int64
	// beforeTypo is a time at which the second cluster had all records.
	beforeTypo time.Time
}

func (s *story) chapter(title string) {
	fmt.Printf("\n%3.0f s  %s\n", time.Since(s.started).Seconds(), title)
}

func (s *story) say(format string, args ...any) { fmt.Printf("       "+format+"\n", args...) }

func (s *story) native(ctx context.Context) error {
	s.chapter("A Kafka broker runs on a plain directory.")
	if err := s.rig.Client.Format(ctx, s.rig.Broker); err != nil {
		return err
	}
	if err := s.rig.Broker.Start(ctx); err != nil {
		return err
	}
	for _, topic := range topics {
		if err := s.produce(ctx, topic.name, fmt.Sprint("partitions=", topic.partitions, " payload=", topic.payload), topic.produce); err != nil {
			return err
		}
	}
	used, err := s.rig.Used()
	s.say("the directory uses %s", size(used))
	return err
}

func (s *story) produce(ctx context.Context, name, create, produce string) error {
	topic := "topic=" + name
	if _, err := s.rig.Do(ctx, "create", topic, create, "min=2000", "max=6000"); err != nil {
		return err
	}
	r, err := s.rig.Do(ctx, "produce", topic, fmt.Sprint("records=", records), "batch=65536", produce)
	if err != nil {
		return err
	}
	s.say("produced %d records, %s, to %s (%s)", r.Int("acked"), size(r.Int("bytes")), name, produce)
	return nil
}

func (s *story) refused(ctx context.Context) error {
	s.chapter("tierfs does not mount over a directory that a broker is using.")
	r, err := s.rig.Daemon.Run(ctx, "mount", "--config", s.rig.Daemon.Config(), s.rig.BackingDir)
	if err != nil {
		return err
	}
	if r.Code == 0 {
		return errors.New("the mount succeeded")
	}
	s.say("%s", strings.TrimSpace(r.Stderr))
	return nil
}

func (s *story) adopt(ctx context.Context) error {
	s.chapter("The broker stops, tierfs mounts over its directory, the broker starts again.")
	if err := s.rig.Broker.Stop(); err != nil {
		return err
	}
	if err := s.rig.Up(ctx); err != nil {
		return err
	}
	s.say("broker: pid %d, unmodified, on the same path", s.rig.Broker.PID())
	if r, err := s.rig.Do(ctx, "produce", "topic=orders", "records=2000", "batch=65536"); err != nil {
		return err
	} else {
		s.say("produced %d more records through the mount", r.Int("acked"))
	}
	return nil
}

func (s *story) evict(ctx context.Context) error {
	s.chapter("tierfs uploads the sealed segments and evicts their local copies while the broker holds them open.")
	if err := s.rig.Checkpointed(ctx); err != nil {
		return err
	}
	var err error
	s.full, err = s.rig.Used()
	if err != nil {
		return err
	}
	s.open, err = s.openLogs()
	if err != nil {
		return err
	}
	if _, err := s.rig.Daemon.Do(ctx, "evict", "--all", s.rig.View()); err != nil {
		return err
	}
	used, err := s.rig.Used()
	if err != nil {
		return err
	}
	objects, err := s.store.Objects("", ".log")
	if err != nil {
		return err
	}
	s.say("disk before: %s, after: %s; %d segments, %s, are in the store", size(s.full), size(used), len(objects), size(total(objects)))
	if used > s.full/5 {
		return fmt.Errorf("the directory still uses %s of %s", size(used), size(s.full))
	}
	return s.sameBroker()
}

// sameBroker checks that the broker has the same process and descriptors as before.
func (s *story) sameBroker() error {
	open, err := s.openLogs()
	if err != nil {
		return err
	}
	if !s.rig.Broker.Process().Running() || !slices.Equal(open, s.open) {
		return fmt.Errorf("the broker's open segments changed from %d to %d", len(s.open), len(open))
	}
	s.say("broker: still pid %d, with the same %d segments open", s.rig.Broker.PID(), len(open))
	return nil
}

func (s *story) readCold(ctx context.Context) error {
	s.chapter("A consumer reads everything from offset 0; each record is compared byte for byte.")
	if err := s.rig.DropPages(); err != nil {
		return err
	}
	if err := s.consume(ctx, "read"); err != nil {
		return err
	}
	gets, err := s.rig.Daemon.Metric(ctx, "tierfs_store_requests_total", "op", "get")
	if err != nil {
		return err
	}
	s.say("tierfs sent %.0f GETs to the store", gets)
	if gets == 0 {
		return errors.New("nothing came from the store")
	}
	if err := s.readsDirectly(); err != nil {
		return err
	}
	return s.sameBroker()
}

// readsDirectly checks that the broker reads evicted segments past the page cache, so that a late send
// does not block its thread.
func (s *story) readsDirectly() error {
	count := 0
	for _, line := range s.open {
		fd, _, _ := strings.Cut(line, " ")
		direct, err := child.IsDirect(s.rig.Broker.PID(), fd)
		if err != nil {
			return err
		}
		if direct {
			count++
		}
	}
	if count == 0 {
		return errors.New("the broker has read all evicted segments through the page cache")
	}
	s.say("broker: has read its %d evicted segments directly, so they occupy no page cache", count)
	return nil
}

// kill ends the daemon while the broker runs.
func (s *story) kill(ctx context.Context) error {
	s.chapter("The tierfs daemon is killed with SIGKILL under the running broker. A new daemon takes the mount over.")
	killed, err := s.rig.Daemon.KillRole(daemon.Serves)
	if err != nil {
		return err
	}
	if err := s.rig.Daemon.TakenOver(ctx, 1); err != nil {
		return err
	}
	now, err := s.rig.Daemon.PID(daemon.Serves)
	if err != nil {
		return err
	}
	s.say("killed pid %d; pid %d now serves the mount", killed, now)
	if err := s.consume(ctx, "read again"); err != nil {
		return err
	}
	return s.sameBroker()
}

func (s *story) consume(ctx context.Context, word string) error {
	for _, topic := range topics {
		for _, isolation := range []string{"read_uncommitted", "read_committed"} {
			if isolation == "read_committed" && !strings.Contains(topic.produce, "txn") {
				continue
			}
			r, err := s.rig.Do(ctx, "consume", "topic="+topic.name, "isolation="+isolation)
			if err != nil {
				return err
			}
			s.say("%s %s: %d records, %s, all correct%s", word, topic.name, r.Int("records"), size(r.Int("bytes")), aside(isolation))
		}
	}
	return nil
}

func aside(isolation string) string {
	if isolation == "read_committed" {
		return ", without the aborted ones"
	}
	return ""
}

func (s *story) restart(ctx context.Context) error {
	s.chapter("The broker restarts over its evicted segments.")
	if err := s.rig.Broker.Stop(); err != nil {
		return err
	}
	// The number of GETs would include the small objects that the daemon reads on timers.
	fetched := func() (float64, error) { return s.rig.Daemon.Metric(ctx, "tierfs_fetched_bytes_total") }
	before, err := fetched()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := s.rig.Broker.Start(ctx); err != nil {
		return err
	}
	after, err := fetched()
	if err != nil {
		return err
	}
	s.say("started in %.1f s, pid %d, with %.0f bytes of segments from the store", time.Since(start).Seconds(), s.rig.Broker.PID(), after-before)
	if after != before {
		return errors.New("a clean start needs nothing from the store")
	}
	if err := s.consume(ctx, "read again"); err != nil {
		return err
	}
	r, err := s.rig.Do(ctx, "random", "topic=orders", "count=50", "seed=1")
	if err != nil {
		return err
	}
	s.say("read at 50 random offsets: %d records, all correct", r.Int("records"))
	return nil
}

func (s *story) openLogs() ([]string, error) {
	open, err := child.OpenFiles(s.rig.Broker.PID(), s.rig.View())
	open = slices.DeleteFunc(open, func(line string) bool { return !strings.HasSuffix(line, ".log") })
	slices.Sort(open)
	return open, err
}

func total(objects map[string]int64) int64 {
	var sum int64
	for _, size := range objects {
		sum += size
	}
	return sum
}

func size(bytes int64) string { return humanize.IBytes(uint64(max(0, bytes))) }

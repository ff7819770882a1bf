//go:build system

package recovery

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/backing"
)

const (
	// The topics of a damagedSite are named after their accidents.
	truncatedTopic   = "truncated"
	overwrittenTopic = "overwritten"
	// sentinelTopic is compacted and has no history, so the mount releases the objects that the log
	// cleaner replaces when their grace period ends.
	sentinelTopic    = "sentinel"
	sentinelSettings = "[[retention.topic]]\nname = \"sentinel\"\nhistory = \"0 s\"\nevict_compacted = true\n"

	damagedTopicRecords = 6000
)

// A damagedSite is a broker with the backup, whose evicted segments were changed through the mount.
type damagedSite struct {
	*fixture.Site
	topics map[string]*damagedTopic
	before string // a time before the accidents, for --at
}

type damagedTopic struct {
	ledger  *ledger.Ledger
	printed string  // by cat, before the accident
	damaged []int64 // the base offsets of the damaged segments
}

// startDamagedSite truncates four evicted segments of one topic, and overwrites 256 KiB in each of
// two evicted segments of another. The broker keeps running.
func startDamagedSite(t *testing.T) damagedSite {
	o := fixture.BackupOptions(fixture.FSStore(t), "own")
	o.Settings += fixture.PromptManifests + sentinelSettings
	s := damagedSite{Site: fixture.StartSite(t, o, "own"), topics: map[string]*damagedTopic{}}

	s.Write(sentinelTopic, s.Create(sentinelTopic, 1, 100, "config.min.compaction.lag.ms=3600000"), false, 1200)
	for _, name := range []string{truncatedTopic, overwrittenTopic} {
		topic := &damagedTopic{ledger: s.Create(name, 1, 0)}
		s.Write(name, topic.ledger, false, damagedTopicRecords)
		s.BackedUp(name, topic.ledger)
		s.topics[name] = topic
	}
	archiveTopics(s.Node, sentinelTopic, truncatedTopic, overwrittenTopic)
	s.before = s.AwaitNewPoint().Ended.Format(time.RFC3339Nano)
	for name, topic := range s.topics {
		topic.printed = s.Tierfs("cat", "--from", s.Store.URL(), name)
		if n := strings.Count(topic.printed, "\n"); n != damagedTopicRecords {
			t.Fatalf("before the accident, cat prints %d records of %s", n, name)
		}
	}

	s.damage(truncatedTopic, 4, func(file *os.File) error { return file.Truncate(0) })
	s.damage(overwrittenTopic, 2, func(file *os.File) error {
		_, err := file.WriteAt(bytes.Repeat([]byte{0x5a}, 256<<10), 256<<10)
		return err
	})
	return s
}

// damage changes n segments of a topic, beginning with the second one.
func (s damagedSite) damage(name string, n int, change func(*os.File) error) {
	topic := s.topics[name]
	topic.damaged = basesOf(s.Node, name)[1 : 1+n]
	for _, base := range topic.damaged {
		file, err := os.OpenFile(s.segmentPath(name, base), os.O_WRONLY, 0)
		s.Must(err)
		s.Must(change(file))
		s.Must(file.Close())
	}
}

func (s damagedSite) segmentPath(topic string, base int64) string {
	return filepath.Join(s.View(), topic+"-0", backing.SegmentName(uint64(base)))
}

// run runs one step as a subtest, so that a failure does not hide those of later steps.
func (s damagedSite) run(name string, step func(damagedSite)) {
	s.T.Run(name, func(t *testing.T) {
		s.Site = new(*s.Site)
		s.Node = s.Node.In(t)
		step(s)
	})
}

// awaitGracePeriod makes the broker end a segment, and waits until the mount has released its object.
// The grace period of every object that the mount has given up earlier is then over too.
func (s damagedSite) awaitGracePeriod() {
	s.AwaitNewPoint()
	references, err := s.Store.Objects("/"+sentinelTopic+"-0/", ".ref")
	s.Must(err)
	if len(references) == 0 {
		s.T.Fatal("the store has no reference of the topic " + sentinelTopic)
	}

	s.MustDo("alter", "topic="+sentinelTopic, "config.min.compaction.lag.ms=0")
	s.Eventually("the grace period ends", func() (bool, error) {
		return len(fixture.Restrict(references, s.Objects("/"+sentinelTopic+"-0/"))) == 0, nil
	})
}

// checkCat checks that cat prints the records that each topic had before its accident.
func (s damagedSite) checkCat(flags ...string) {
	s.T.Helper()
	for name, topic := range s.topics {
		r, err := s.Daemon.Run(s.Ctx, append([]string{"cat", "--from", s.Store.URL(), name}, flags...)...)
		s.Must(err)
		if r.Code != 0 || r.Stdout != topic.printed {
			s.T.Errorf("cat %s %q prints %d records, with exit status %d: %s", name, flags, strings.Count(r.Stdout, "\n"), r.Code, r.Stderr)
		}
	}
}

// awaitDamageReported waits for an error in the status that names both partitions.
func (s damagedSite) awaitDamageReported() {
	s.Eventually("the status names the damaged partitions", func() (bool, error) {
		p, found := s.Problems()[fixture.SegmentsDamaged]
		named := strings.Contains(p.Problem, truncatedTopic+"-0") && strings.Contains(p.Problem, overwrittenTopic+"-0")
		return found && named && p.Severity == "error", nil
	})
}

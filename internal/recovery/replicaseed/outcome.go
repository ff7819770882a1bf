package replicaseed

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// A reason says why Kafka copies a new replica. The values are in the status and in the metrics.
type reason string

const (
	reasonNotStored reason = "not_stored" // the store has no log that can be seeded
	reasonKeptLocal reason = "kept_local" // the volume would not evict the topic
	reasonCompacted reason = "compacted"  // deleted keys could come back
	reasonNoLeader  reason = "no_leader"
	reasonKafka     reason = "kafka" // Kafka has not confirmed the replica
	reasonTimeout   reason = "timeout"
	reasonRestart   reason = "restart" // the daemon or the broker ended during the wait
	reasonError     reason = "error"   // of the store or the disk
)

func reasons() []reason {
	return []reason{reasonNotStored, reasonKeptLocal, reasonCompacted, reasonNoLeader, reasonKafka, reasonTimeout, reasonRestart, reasonError}
}

// A refusal is an error with a reason. Any other error has reasonError.
type refusal struct {
	error
	reason reason
}

func refuse(why reason, format string, args ...any) error {
	return refusal{fmt.Errorf(format, args...), why}
}

// errKafkaFails marks the refusals with reasonKafka that an operator can prevent.
var errKafkaFails = errors.New("cannot ask Kafka about the partition")

// keptCopies is the number of copied replicas that the status names.
const keptCopies = 100

// tally counts the outcomes.
type tally struct {
	mu     sync.Mutex
	status status.Seeding
}

// seeded counts and logs a seeded replica.
func (s *Seeder) seeded(name string, p *preparation) {
	s.opt.Log.Info("seeded a new replica", "partition", name, "segments", p.found.Segments, "bytes", p.found.Bytes, "next", p.found.Next)
	s.opt.Metrics.Replicas("", 1)
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	s.tally.status.Seeded++
}

// copied counts and logs a replica that Kafka copies.
func (s *Seeder) copied(name string, err error) {
	why := refusal{reason: reasonError}
	_ = errors.As(err, &why) // any other error keeps reasonError
	c := status.CopiedReplica{
		Partition: name, Time: time.Now(), Reason: string(why.reason),
		Detail: human.Redact(strings.Join(strings.Fields(err.Error()), " ")),
	}
	s.opt.Log.Info("a new replica is not seeded, so Kafka copies its log", "partition", name, "reason", c.Reason, "details", c.Detail)
	s.opt.Metrics.Replicas(c.Reason, 1)
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	status := &s.tally.status
	status.Copied[c.Reason]++
	status.Copies = append(status.Copies[max(0, len(status.Copies)+1-keptCopies):], c)
	if why.reason == reasonTimeout || why.reason == reasonError || errors.Is(why.error, errKafkaFails) {
		status.LastFailure = &c
	}
}

// Status returns the outcomes so far, or nil for a nil Seeder. It never waits.
func (s *Seeder) Status() *status.Seeding {
	if s == nil {
		return nil
	}
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	status := s.tally.status
	status.Copied = maps.Clone(status.Copied)
	status.Copies = slices.Clone(status.Copies)
	return &status
}

package accident

import (
	"os"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/testutil/bubble"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/internal/testutil/vfs/simfs"
)

// Simulated time costs CPU time, so only a long plan has the sharing protocol's real waits. The daemon's other
// waits are always real.
const (
	simulatedPeriod     = 15 * time.Second
	simulatedCheckpoint = 5 * time.Second
	simulatedPoll       = 5 * time.Second
	simulatedTimeout    = 30 * time.Minute

	// A step of a broker or an operator takes fastStep. In a slow plan, the operator's take slowStep.
	fastStep = 10 * time.Microsecond
	slowStep = 10 * time.Millisecond
)

// Simulation runs plans in synctest bubbles, which may be parallel.
type Simulation struct{ ids *bubble.IDs }

// NewSimulation changes settings of the process for the duration of a test, which must not be parallel.
func NewSimulation(t *testing.T) Simulation {
	before := debug.SetGCPercent(400) // the heap is small, and each manifest allocates a compressor
	t.Cleanup(func() { debug.SetGCPercent(before) })
	return Simulation{bubble.SeedIDs(t)}
}

// Run is the function [Run] in simulated time. The outcome's steps end with the changes to the store.
func (s Simulation) Run(t *testing.T, p Plan, verbose bool) (outcome Outcome) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC))) // see package simfs
		s.ids.Use(t, p.seed)

		dir, err := os.MkdirTemp("", "accident") // the name of the test could be taken for a pattern
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		l := &simulated{t: t, dir: dir, machine: simfs.New(dir), store: newSimulatedStore(p.seed), plan: p}
		defer l.machine.Close()

		outcome = Run(t, l, p, verbose)
		outcome.Steps = append(outcome.Steps, l.store.changes()...)
	})
	return outcome
}

// simulated implements [Level].
type simulated struct {
	t       *testing.T
	dir     string
	machine *simfs.Machine
	store   *simulatedStore
	plan    Plan
	kafka   []kgo.Opt // lead to the cluster
}

func (l *simulated) Dir() string           { return l.dir }
func (l *simulated) Period() time.Duration { return simulatedPeriod }

func (l *simulated) Files() vfs.Files {
	root := simfs.Process{User: vfs.User{UID: os.Geteuid(), GID: os.Getegid()}, Privileged: true, Pace: fastStep}
	if l.plan.slow {
		root.Pace = slowStep
	}
	return l.machine.Files(root)
}

func (l *simulated) Poll(done func() bool) bool {
	for end := time.Now().Add(simulatedTimeout); time.Now().Before(end); time.Sleep(simulatedPoll) {
		if done() {
			return true
		}
	}
	return false
}

func (l *simulated) StartKafka(clusterID string, brokers int) (c *fakekafka.Cluster) {
	c, l.kafka = fakekafka.StartInMemory(l.t, clusterID, brokers)
	return c
}

func (l *simulated) StartBroker(dir string, as kafkasim.Identity, topicIDs map[string]string) (*kafkasim.Broker, error) {
	files := l.machine.Files(simfs.Process{User: as.User, Pace: fastStep})
	return kafkasim.StartOn(files, kafkasim.Options{Dir: dir, TopicIDs: topicIDs, Interval: simulatedCheckpoint})
}

func (l *simulated) Keys() []string                           { return l.store.objects.Keys() }
func (l *simulated) Object(key string) ([]byte, bool)         { return l.store.objects.Bytes(key) }
func (l *simulated) RefuseWrites(prefix string) (undo func()) { return l.store.refuseWrites(prefix) }

func (l *simulated) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

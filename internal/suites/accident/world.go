package accident

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

const (
	clusterID = "AccidentsAccidentsAccQ"
	probeID   = "ProbeProbeProbeProbePQ"
	topic     = "orders"
	// Accidents and controls happen to the partition victim, unless they hit the whole log directory.
	victim    = topic + "-0"
	bystander = topic + "-1"
)

// world is the cluster and the ledger of one plan. Only the test's goroutine uses it.
type world struct {
	t     *testing.T
	plan  Plan
	level Level
	files vfs.Files // as the operator sees them

	kafka *fakekafka.Cluster
	nodes []*node
	logs  map[string]*partition

	began      time.Time
	outcome    Outcome
	pinnedSeen []violation
}

// Outcome describes a run that has passed.
type Outcome struct {
	// Results has what does not depend on the level or on timing, in ascending order: the advice that the
	// operator has followed, and the violations that an exception allows.
	Results []string
	Steps   []string // all that has happened, with its time
}

// Run runs a plan on a level, and fails the test if tierfs breaks a promise. With verbose, a failure
// prints all steps and the daemons' logs.
func Run(t *testing.T, level Level, p Plan, verbose bool) Outcome {
	w := &world{t: t, plan: p, level: level, files: level.Files(), logs: map[string]*partition{}, began: time.Now()}
	defer w.close(verbose)

	switch c := p.control; {
	case c == nil:
		w.runAccident(p.accident)
	case c.story != nil:
		c.story(w)
	default:
		w.runControl(c)
	}
	w.checkPinned()

	slices.Sort(w.outcome.Results)
	w.outcome.Results = slices.Compact(w.outcome.Results)
	return w.outcome
}

// startKafka starts the cluster, with a mount under each broker.
func (w *world) startKafka() {
	w.kafka = w.level.StartKafka(clusterID, w.plan.replicas)
	configs := map[string]string{"cleanup.policy": "delete"}
	if w.plan.compacted {
		configs["cleanup.policy"] = "compact"
	}
	topicID := w.kafka.CreateTopic(topic, 2, configs)

	for id := range w.plan.replicas {
		w.addNode(id)
	}
	for _, name := range []string{victim, bystander} {
		w.addPartition(name, topicID, w.nodes...)
	}

	for _, n := range w.nodes {
		w.must(n.mount())
		w.must(n.startBroker())
	}
}

func (w *world) close(verbose bool) {
	for _, n := range w.nodes {
		n.close()
	}
	if !w.t.Failed() || !verbose {
		return
	}
	w.t.Logf("steps:\n%s", strings.Join(w.outcome.Steps, "\n"))
	for _, n := range w.nodes {
		w.t.Logf("%s:\n%s", n.name, n.tierfs.Log())
	}
}

// must ends the test if the model itself cannot continue.
func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("%s: %v", w.plan, err)
	}
}

// step records what happens.
func (w *world) step(format string, args ...any) {
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), w.level.Dir(), "")
	w.outcome.Steps = append(w.outcome.Steps, fmt.Sprintf("%11.6f s  %s", time.Since(w.began).Seconds(), text))
}

// result adds to [Outcome.Results].
func (w *world) result(text string) { w.outcome.Results = append(w.outcome.Results, text) }

func (w *world) mkdir(name string) string {
	path := filepath.Join(w.level.Dir(), name)
	w.must(w.files.MkdirAll(path))
	return path
}

// eventually polls until done returns true, and reports whether it has.
func (w *world) eventually(what string, done func() bool) bool {
	ok := w.level.Poll(done)
	w.step("%s: %t", what, ok)
	return ok
}

// await is eventually for what must happen before an accident.
func (w *world) await(what string, done func() bool) {
	w.t.Helper()
	if !w.eventually(what, done) {
		w.t.Fatalf("%s: timed out until %s", w.plan, what)
	}
}

func baseOffset(segment int) uint64 { return uint64(segment * recordsPerSegment) }

// segmentName returns the path of a segment's file below the log directory.
func segmentName(partition string, base uint64, suffix string) string {
	return partition + "/" + stem(base) + suffix
}

func stem(base uint64) string { return fmt.Sprintf("%020d", base) }

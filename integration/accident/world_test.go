//go:build system

package accident

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/kafkasim"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	clusterID = "AccidentsAccidentsAccQ"
	probeID   = "ProbeProbeProbeProbePQ"
	topic     = "orders"
	// Accidents and controls happen to the partition victim, unless they hit the whole log directory.
	victim    = topic + "-0"
	bystander = topic + "-1"

	brokerUser = kafkasim.User
)

// world is the cluster, the store and the ledger of one plan. Only the test's goroutine uses it.
type world struct {
	t    *testing.T
	ctx  context.Context
	plan plan
	dir  string

	store rig.Store
	kafka *fakekafka.Cluster
	nodes []*node
	logs  map[string]*partition

	disk  string // the mount point of [world.mountDisk], or ""
	began time.Time
	steps []string
}

func newWorld(t *testing.T, p plan) *world {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	w := &world{t: t, ctx: t.Context(), plan: p, dir: dir, logs: map[string]*partition{}, began: time.Now()}
	w.must(err)
	w.must(errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755))) // for the broker's user

	w.store = rig.FS(w.mkdir("store"))
	return w
}

// startKafka starts the cluster, with a mount under each broker.
func (w *world) startKafka() {
	w.kafka = fakekafka.StartCluster(w.t, clusterID, w.plan.replicas)
	configs := map[string]string{"cleanup.policy": "delete"}
	if w.plan.compacted {
		configs["cleanup.policy"] = "compact"
	}
	topicID := w.kafka.CreateTopic(topic, 2, configs)

	w.t.Cleanup(w.close)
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

func (w *world) run() {
	switch c := w.plan.control; {
	case c == nil:
		w.runAccident(w.plan.accident)
	case c.story != nil:
		c.story(w)
	default:
		w.runControl(c)
	}
}

func (w *world) close() {
	for _, n := range w.nodes {
		n.close()
	}
	if w.disk != "" {
		w.must(loopdisk.Unmount(w.disk))
	}
	if !w.t.Failed() || !*verbose {
		return
	}
	w.t.Logf("steps:\n%s", strings.Join(w.steps, "\n"))
	for _, n := range w.nodes {
		w.t.Logf("%s:\n%s", n.name, n.daemon.Log().Tail(100))
	}
}

// must ends the test if the model itself cannot continue.
func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("%s: %v", w.plan, err)
	}
}

// step records what happens, for the flag -logs.
func (w *world) step(format string, args ...any) {
	w.steps = append(w.steps, fmt.Sprintf("%5.1f s  %s", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...)))
}

func (w *world) mkdir(name string) string {
	path := filepath.Join(w.dir, name)
	w.must(os.MkdirAll(path, 0o755))
	return path
}

// eventually polls until done returns true, and reports whether it has.
func (w *world) eventually(what string, done func() bool) bool {
	// Many plans share the CPUs, and the first polls of wait.Until would cost more than the daemons.
	pace := time.NewTicker(200 * time.Millisecond)
	defer pace.Stop()
	err := wait.Until(w.ctx, func() (bool, error) {
		if done() {
			return true, nil
		}
		<-pace.C
		return false, nil
	})
	w.step("%s: %t", what, err == nil)
	return err == nil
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

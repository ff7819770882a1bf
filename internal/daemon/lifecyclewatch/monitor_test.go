package lifecyclewatch

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

type testRisks struct{ active health.Risks }

func (r *testRisks) Report(risk status.Risk) { r.active.Report(risk) }
func (r *testRisks) Clear(code string)       { r.active.Clear(code) }
func (r *testRisks) List() []status.Risk     { return r.active.List(nil) }

// restartedMonitor returns a monitor for dir that has heard from neither the store nor Kafka.
func restartedMonitor(t *testing.T, dir string) *Monitor {
	t.Helper()
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })

	l := &Monitor{Root: int(root.Fd()), Tracker: &Tracker{}, Risks: &testRisks{}, Log: slog.New(slog.DiscardHandler)}
	l.Restore()
	return l
}

func TestLifecycleLossSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	rules := []objstore.LifecycleRule{{After: 30 * objstore.Day}}
	orders := Topic{Name: "orders", Retention: 60 * objstore.Day, Known: true}
	clicks := Topic{Name: "clicks", Retention: objstore.Day, Known: true}
	_, _, memory := facts{rules: rules, topics: []Topic{orders, clicks}}.evaluate(time.Now())
	memory.Read = rules
	l := restartedMonitor(t, dir)
	l.save(memory) // fails, and is retried
	if err := os.Mkdir(filepath.Join(dir, backing.StateDir), 0o700); err != nil {
		t.Fatal(err)
	}
	l.save(memory)

	l = restartedMonitor(t, dir)
	if loss, _ := l.Risks.(*testRisks).active.Of("orders", nil); !loss {
		t.Fatal("eviction is allowed before the first check")
	}
	withMemory := l.memory.ApplyTo
	f := facts{unscanned: &Topic{Retention: l.memory.Retention, Known: true}}
	f.rules, _ = l.Tracker.Rules([]string{"volume"})
	if loss, _, _ := f.evaluate(time.Now()); loss.Problem == "" || loss.Topics != nil {
		t.Errorf("during the scan: %+v", loss)
	}
	f.unscanned, f.topics = nil, []Topic{withMemory(Topic{Name: "orders"}), withMemory(Topic{Name: "clicks"})}
	if loss, _, _ := f.evaluate(time.Now()); !slices.Equal(loss.Topics, []string{"orders"}) {
		t.Errorf("without Kafka: %+v", loss)
	}
	orders.Retention = objstore.Day
	f.topics = []Topic{withMemory(orders)}
	_, _, memory = f.evaluate(time.Now())
	l.save(memory)
	if restartedMonitor(t, dir).Risks.(*testRisks).active.Has(lifecycleLoss) {
		t.Error("a shorter retention has not ended the loss")
	}
}

// A rule that allows for one period of history is too early for a compacted topic.
func TestLifecycleAllowsForTheHistory(t *testing.T) {
	c := config.Default()
	c.Backup.Enabled = true
	f := facts{rules: []objstore.LifecycleRule{{After: 9 * objstore.Day}}}
	for name, periods := range map[string]time.Duration{"plain": 1, "compacted": 2} {
		history := keptAfterRemoval(c, name, name == "compacted")
		if history != periods*objstore.Day {
			t.Errorf("%s: %s", name, history)
		}
		f.topics = append(f.topics, Topic{Name: name, Retention: 7 * objstore.Day, Known: true, History: history})
	}
	if loss, suspect, _ := f.evaluate(time.Now()); loss.Problem != "" || !slices.Equal(suspect.Topics, []string{"compacted"}) {
		t.Errorf("got %+v and %+v", loss, suspect)
	}
}

// The memory fits into a state file however many topics a loss names.
func TestLifecycleLossOfManyTopics(t *testing.T) {
	f := facts{rules: []objstore.LifecycleRule{{After: objstore.Day}}}
	for i := range 1000 {
		f.topics = append(f.topics, Topic{Name: fmt.Sprintf("%0100d", i), Retention: 2 * objstore.Day, Known: true})
	}
	_, _, memory := f.evaluate(time.Now())
	if got := memory.ApplyTo(Topic{Name: f.topics[999].Name}); memory.Topics != nil || got != f.topics[999] {
		t.Errorf("%d names, remembered %+v", len(memory.Topics), got)
	}
}

// A rule that is harmless for every topic still endangers the encryption keys.
func TestLifecycleRuleOnKeys(t *testing.T) {
	rules := []objstore.LifecycleRule{{After: 90 * objstore.Day, Archive: true}}
	f := facts{rules: rules, keyRules: rules, keyDir: "p/_keys"}
	f.topics = []Topic{{Name: "orders", Retention: 7 * objstore.Day, Known: true}}
	loss, suspect, _ := f.evaluate(time.Now())
	if loss.Problem != "" || suspect.Topics != nil || !strings.Contains(suspect.Fix, "p/_keys/") {
		t.Errorf("got %+v and %+v", loss, suspect)
	}
	f.keyRules = []objstore.LifecycleRule{{Archive: true, Done: true}}
	if loss, _, _ := f.evaluate(time.Now()); !strings.Contains(loss.Problem, "encryption keys") {
		t.Errorf("with an archived key: %+v", loss)
	}
}

package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/lifecycle"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
)

// restartedMonitor returns a monitor for dir that has heard from neither the store nor Kafka.
func restartedMonitor(t *testing.T, dir string) *lifecycleMonitor {
	t.Helper()
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	l := &lifecycleMonitor{settings: &liveSettings{initial: &config.Config{}}, root: int(root.Fd()), log: slog.New(slog.DiscardHandler)}
	l.risks = &riskTracker{log: l.log}
	l.conn = &storeconn.Conn{Lifecycle: &storeconn.Lifecycle{}}
	l.restore()
	return l
}

func TestLifecycleLossSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	rules := []lifecycle.Rule{{After: 30 * lifecycle.Day}}
	orders := lifecycle.Topic{Name: "orders", Retention: 60 * lifecycle.Day, Known: true}
	clicks := lifecycle.Topic{Name: "clicks", Retention: lifecycle.Day, Known: true}
	_, _, memory := lifecycleFacts{rules: rules, topics: []lifecycle.Topic{orders, clicks}}.evaluate(time.Now())
	memory.Read = rules
	l := restartedMonitor(t, dir)
	l.save(memory) // fails, and is retried
	if err := os.Mkdir(filepath.Join(dir, backing.StateDir), 0o700); err != nil {
		t.Fatal(err)
	}
	l.save(memory)

	l = restartedMonitor(t, dir)
	if loss, _ := l.risks.active.Of("orders", nil); !loss {
		t.Fatal("eviction is allowed before the first check")
	}
	withMemory := l.memory.ApplyTo
	f := lifecycleFacts{unscanned: &lifecycle.Topic{Retention: l.memory.Retention, Known: true}}
	f.rules, _ = l.conn.Lifecycle.Rules([]string{"volume"})
	if loss, _, _ := f.evaluate(time.Now()); loss.Problem == "" || loss.Topics != nil {
		t.Errorf("during the scan: %+v", loss)
	}
	f.unscanned, f.topics = nil, []lifecycle.Topic{withMemory(lifecycle.Topic{Name: "orders"}), withMemory(lifecycle.Topic{Name: "clicks"})}
	if loss, _, _ := f.evaluate(time.Now()); !slices.Equal(loss.Topics, []string{"orders"}) {
		t.Errorf("without Kafka: %+v", loss)
	}
	orders.Retention = lifecycle.Day
	f.topics = []lifecycle.Topic{withMemory(orders)}
	_, _, memory = f.evaluate(time.Now())
	l.save(memory)
	if restartedMonitor(t, dir).risks.has(lifecycleLoss) {
		t.Error("a shorter retention has not ended the loss")
	}
}

// A rule that allows for one period of history is too early for a compacted topic.
func TestLifecycleAllowsForTheHistory(t *testing.T) {
	c := config.Default()
	c.Backup.Enabled = true
	f := lifecycleFacts{rules: []lifecycle.Rule{{After: 9 * lifecycle.Day}}}
	for name, periods := range map[string]time.Duration{"plain": 1, "compacted": 2} {
		history := keptAfterRemoval(c, name, name == "compacted")
		if history != periods*lifecycle.Day {
			t.Errorf("%s: %s", name, history)
		}
		f.topics = append(f.topics, lifecycle.Topic{Name: name, Retention: 7 * lifecycle.Day, Known: true, History: history})
	}
	if loss, suspect, _ := f.evaluate(time.Now()); loss.Problem != "" || !slices.Equal(suspect.Topics, []string{"compacted"}) {
		t.Errorf("got %+v and %+v", loss, suspect)
	}
}

// The memory fits into a state file however many topics a loss names.
func TestLifecycleLossOfManyTopics(t *testing.T) {
	f := lifecycleFacts{rules: []lifecycle.Rule{{After: lifecycle.Day}}}
	for i := range 1000 {
		f.topics = append(f.topics, lifecycle.Topic{Name: fmt.Sprintf("%0100d", i), Retention: 2 * lifecycle.Day, Known: true})
	}
	_, _, memory := f.evaluate(time.Now())
	if got := memory.ApplyTo(lifecycle.Topic{Name: f.topics[999].Name}); memory.Topics != nil || got != f.topics[999] {
		t.Errorf("%d names, remembered %+v", len(memory.Topics), got)
	}
}

// A rule that is harmless for every topic still endangers the encryption keys.
func TestLifecycleRuleOnKeys(t *testing.T) {
	rules := []lifecycle.Rule{{After: 90 * lifecycle.Day, Archive: true}}
	f := lifecycleFacts{rules: rules, keyRules: rules, keyDir: "p/_keys"}
	f.topics = []lifecycle.Topic{{Name: "orders", Retention: 7 * lifecycle.Day, Known: true}}
	loss, suspect, _ := f.evaluate(time.Now())
	if loss.Problem != "" || suspect.Topics != nil || !strings.Contains(suspect.Fix, "p/_keys/") {
		t.Errorf("got %+v and %+v", loss, suspect)
	}
	f.keyRules = []lifecycle.Rule{{Archive: true, Done: true}}
	if loss, _, _ := f.evaluate(time.Now()); !strings.Contains(loss.Problem, "encryption keys") {
		t.Errorf("with an archived key: %+v", loss)
	}
}

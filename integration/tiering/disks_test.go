//go:build nightly

package tiering

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// combinations returns all combinations, or a subset that covers each value once.
func combinations(all bool) []combination {
	if !all {
		return []combination{
			{disktest.XFS, nearlyFull, "writeback", brokerKilled},
			{disktest.Ext4, full, "through", tierfsKilled},
			{disktest.Btrfs, underQuota, "writeback", brokerRestarts},
			{disktest.XFS, enough, "writeback", tierfsKilled},
		}
	}
	var list []combination
	for _, kind := range disktest.Kinds() {
		for _, space := range []string{enough, nearlyFull, full, underQuota} {
			if kind == disktest.Ext4 && space == underQuota {
				continue // its quotas are per user, and all brokers run as one user
			}
			for _, writes := range []string{"through", "writeback"} {
				for _, ends := range []string{brokerRestarts, brokerKilled, tierfsKilled} {
					list = append(list, combination{kind, space, writes, ends})
				}
			}
		}
	}
	return list
}

// TestDisks kills processes on every combination of file system, free space and write mode. Every
// topic and every acknowledged, synced record must survive, and the broker must not take a log
// directory offline that it would have kept without tierfs.
func TestDisks(t *testing.T) {
	t.Parallel()
	natively := &natives{}
	for _, c := range combinations(fixture.Soak()) {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			fixture.ReserveBrokers(t, 2) // the second is for the comparison without tierfs
			p := newPlace(t, c)
			f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{
				Root: p.root, SeparateMountpoint: true, Mount: fmt.Sprintf("writes = %q\n", c.writes), Settings: "[retention]\ndefault_local_retention_size = \"0\"\n",
			})
			l := &life{Rig: f.Rig, t: t, ctx: f.Ctx, combination: c, place: p}
			l.begin()
			kept := l.endSomething()
			if !kept && natively.keeps(t, c) {
				t.Errorf("the broker gave its log directory up, and keeps it without tierfs:\n%s", fixture.Warnings(f.Broker.Log()))
			}
			l.afterwards(kept)
			f.Must(f.Broker.Stop())
			f.Must(f.Daemon.Stop())
			if out := f.Tierfs("check", "--config", f.Daemon.Config(), f.BackingDir); !strings.Contains(out, " 0 findings") {
				t.Error(out)
			}
		})
	}
}

// begin starts the broker, creates topics with sealed segments, and fills the disk.
func (l *life) begin() {
	l.t.Helper()
	l.must(l.Up(l.ctx))
	l.create("before", 4000)
	l.create("few", 10)
	l.place.take(l.t, l.space)
	if l.space != full {
		l.create("late", 100)
	}
}

// endSomething injects the combination's failure, under load if the disk has enough free space. It
// reports whether the broker still serves its log directory.
func (l *life) endSomething() bool {
	l.t.Helper()
	if l.space != full {
		l.load = l.Go("produce", "topic=late", "rate=200", "linger=50", "timeout=180000")
		l.must(l.load.Acked(l.ctx, 200))
	}
	l.end()
	if !l.serves() {
		return false
	}
	if l.load == nil {
		return true
	}
	l.must(l.load.More(l.ctx, 200))
	return l.serves()
}

// end stops a process and restarts it. serves detects a broker that fails to restart.
func (l *life) end() {
	l.t.Helper()
	switch l.ends {
	case brokerRestarts:
		l.must(l.Broker.Stop())
	case brokerKilled:
		l.must(l.Broker.Kill())
	case tierfsKilled:
		if l.Daemon != nil {
			_, err := l.Daemon.KillRole(daemon.Serves)
			l.must(err)
			l.must(l.Daemon.TakenOver(l.ctx, 1))
		}
		return
	}
	if err := l.Broker.Start(l.ctx); err != nil {
		l.t.Logf("the broker does not start: %v", err)
	}
}

// afterwards frees the disk space as an operator would, restarts the broker if it failed, and reads
// everything.
func (l *life) afterwards(kept bool) {
	l.t.Helper()
	l.place.freeSpace(l.t)
	if !l.Broker.Process().Running() {
		l.must(l.Broker.Start(l.ctx))
	}
	if l.load != nil {
		r, err := l.load.Stop(l.ctx)
		l.must(err)
		if kept && r.Int("failed") > 0 {
			l.t.Errorf("records were refused: %v", r)
		}
	}
	l.must(l.DropPages())
	for _, topic := range l.topics {
		if _, err := l.Do(l.ctx, "consume", "topic="+topic); err != nil {
			l.t.Errorf("%s: %v", topic, err)
		}
	}
	if dirs, err := l.Do(l.ctx, "logdirs"); err != nil || dirs.Int("offline") > 0 {
		l.t.Errorf("log directories with free space again: %v, %v", dirs, err)
	}
}

// natives runs two brokers without tierfs for each distinct combination, and records whether both
// kept their log directories. Two runs are needed because on a completely full disk, the outcome
// depends on which files get the last few blocks.
type natives struct{ runs sync.Map }

func (n *natives) keeps(t *testing.T, c combination) bool {
	t.Helper()
	c.writes = "native"
	run, _ := n.runs.LoadOrStore(c, sync.OnceValue(func() bool {
		first := keptNatively(t, c)
		return keptNatively(t, c) && first
	}))
	return run.(func() bool)()
}

func keptNatively(t *testing.T, c combination) bool {
	p := newPlace(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Timeout())
	defer cancel()
	r, err := rig.New(rig.Options{Install: fixture.Install, Root: p.root})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}()
	l := &life{Rig: r, t: t, ctx: ctx, combination: c, place: p}
	l.begin()
	kept := l.endSomething()
	p.freeSpace(t)
	t.Logf("%v: kept %v", c, kept)
	return kept
}

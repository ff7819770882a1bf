//go:build nightly

package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// TestAttachWithOneCommand recovers a lost cluster from an encrypted bucket, with a command that
// names no mount. At first, one of the two new brokers does not look for plans.
func TestAttachWithOneCommand(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	store.Identity = fixture.NewIdentity(t).File
	options := func(name string) rig.Options {
		o := fixture.BackupOptions(store, name)
		o.Store.Settings = fixture.WithEncoding(store.Settings, fixture.Encoding{Identity: store.Identity})
		o.Settings += "[kafka]\naccept_plans = true\n"
		return o
	}
	var orders *ledger.Ledger
	var billing map[int32]int64
	if !t.Run("disaster", func(t *testing.T) {
		s := fixture.StartSite(t, options("lost"), "lost")
		orders = s.Create("orders", 2, 0)
		s.Write("orders", orders, true, 2400)
		s.Evict()
		billing = s.SavedRead("billing", "orders", orders, 20)
		s.BackedUp("orders", orders)
		s.Must(s.Kill())
	}) {
		return
	}

	c := fixture.NewCluster(t, 2, options("new"))
	deaf := c.Nodes[1]
	deaf.ReplaceSetting("accept_plans = true", "accept_plans = false")
	deaf.Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], "new")
	identity := []string{"--encryption-identity-file", store.Identity}
	args := append(s.AttachArgs(store, "lost", "--replication-factor", "2"), identity...)
	attach := append([]string{"attach", "--topic-config", "orders:retention.ms=-1"}, args[1:]...)
	requireNoDirectory := func(name string) {
		t.Helper()
		for _, f := range c.Nodes {
			if _, err := os.Stat(filepath.Join(f.View(), name)); err == nil {
				t.Fatalf("broker %d has %s", c.ID(f), name)
			}
		}
	}

	failed, err := s.Daemon.Run(s.Ctx, attach...)
	s.Must(err)
	t.Log(failed.Stdout, failed.Stderr)
	if failed.Code != 1 || !strings.Contains(failed.Stderr, "progress: broker 1: prepared") || !strings.Contains(failed.Stderr, "from broker 2;") {
		t.Fatalf("exit status %d with a mount that does not respond", failed.Code)
	}
	requireNoDirectory("orders-0")

	deaf.ReplaceSetting("accept_plans = false", "accept_plans = true")
	deaf.Tierfs("reload", deaf.View())
	t.Log(s.Tierfs(attach...))
	attached := s.Attached("orders", orders, 0)
	s.Resumes("billing", "orders", attached, billing)
	c.MustDo("lead", "topic=orders", "broker=2")
	s.Write("orders", attached, true, 60)
	s.Matches("orders", attached)
	if got := s.Setting("orders", "retention.ms"); got != "-1" {
		t.Errorf("retention.ms=%s", got)
	}
	if out := s.Tierfs(attach...); !strings.Contains(out, "already attached") {
		t.Errorf("a further repeat: %s", out)
	}

	// A plan that was prepared by hand is discarded without its file.
	content := s.Tierfs(append(args, "--rename", "orders=copy", "--generate")...)
	plan, err := attachplan.Parse([]byte(content))
	s.Must(err)
	file := filepath.Join(t.TempDir(), "plan.json")
	s.Must(os.WriteFile(file, []byte(content), 0o600))
	deaf.Tierfs("attach", "--plan", file, deaf.View())
	t.Log(s.Tierfs(append([]string{"attach", "--from", store.URL(), "--bootstrap-server", s.Bootstrap(), "--discard-plan", plan.ID}, identity...)...))
	requireNoDirectory("copy-0")
	s.Eventually("the mailbox is empty", func() (bool, error) { return len(s.Objects("/"+bucket.MailboxesDir+"/")) == 0, nil })
}

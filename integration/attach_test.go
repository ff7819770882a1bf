package integration

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestAttachDeletedTopic brings a deleted topic back in its own cluster, and then the result once
// more, so that its oldest records are attached twice.
func TestAttachDeletedTopic(t *testing.T) {
	t.Parallel()
	store := fsStore(t)
	s := startSite(t, backupOptions(store, "own"), "own")
	payments := s.create("payments", 2, 0, "config.max.message.bytes=2000000")
	s.write("payments", payments, true, 3600)
	s.do("trim", "topic=payments", "offset=7")
	s.evict()
	attach := s.attachArgs(store, "own", "--topic", "payments", s.View())
	if r, err := s.Daemon.Run(s.ctx, attach...); err != nil || r.Code != 1 || !strings.Contains(r.Stderr+r.Stdout, "has a topic of this name") {
		t.Fatalf("attach under a name that exists: %+v, %v", r, err)
	}
	for range 2 {
		offsets := s.savedRead("audit", "payments", payments, 20)
		s.write("payments", payments, true, 60)
		s.backedUp("payments", payments)
		id := s.topicID("payments-0")
		s.deleteTopic("payments")
		s.eventually("the broker has removed the topic's directories", func() (bool, error) {
			left, err := filepath.Glob(filepath.Join(s.View(), "payments-*"))
			return len(left) == 0, err
		})
		s.eventually("the store lists the topic as deleted", func() (bool, error) {
			for line := range strings.Lines(s.tierfs("topics", "--from", store.URL())) {
				if strings.Contains(line, "payments") && !strings.Contains(line, "deleted") {
					return false, nil
				}
			}
			return true, nil
		})
		t.Log(s.tierfs(s.attachArgs(store, "own", "--topic", "payments", "--topic-id", "payments="+id, s.View())...))
		payments = s.attached("payments", payments, 7)
		s.resumes("audit", "payments", payments, offsets)
		if got := s.setting("payments", "max.message.bytes"); got != "2000000" {
			t.Errorf("max.message.bytes is %s", got)
		}
		s.write("payments", payments, true, 1800)
		s.evict()
		s.matches("payments", payments)
	}
}

// TestAttachClone gives a staging cluster a topic of a running cluster as of a time. Nothing that
// staging does may affect production.
func TestAttachClone(t *testing.T) {
	t.Parallel()
	reserveBrokers(t, 2)
	store := fsStore(t)
	production := startSite(t, backupOptions(store, "production"), "production")
	orders := production.create("orders", 2, 0)
	production.write("orders", orders, false, 3600)
	orders.Require()
	ends := production.offsets("orders", orders).End
	then, until := orders.Fork(ends), time.Now()
	production.evict() // takes longer than the resolution of timestamps
	production.write("orders", orders, false, 1800)
	production.evict()
	production.backedUp("orders", orders)
	objects := production.objects("/_shared/")

	o := backupOptions(store, "staging")
	o.Settings += "keep_deleted = \"0 s\"\n"
	staging := startSite(t, o, "staging")
	t.Log(staging.tierfs(staging.attachArgs(store, "production", "--rename", "orders=copy", "--until", until.Format(time.RFC3339Nano), staging.View())...))
	if got := staging.offsets("copy", then).End; !maps.Equal(got, ends) {
		t.Errorf("the clone ends at %v; want %v", got, ends)
	}
	clone := staging.attached("copy", then, 0)
	if staging.coldReads() == 0 {
		t.Error("staging has read none of production's objects")
	}
	staging.write("copy", clone, false, 1800)
	staging.evict()
	staging.matches("copy", clone)
	staging.deleteTopic("copy")
	staging.eventually("staging has released its objects", func() (bool, error) {
		return len(staging.named().Live) == 0, nil
	})

	production.tierfs("cache", "drop", production.View())
	production.matches("orders", orders)
	production.tierfs("check", "--deep", production.View())
	now := production.objects("/_shared/")
	for key, size := range objects {
		if strings.HasSuffix(key, ".log") && now[key] != size {
			t.Errorf("%s has %d bytes instead of %d", key, now[key], size)
		}
	}
}

// TestAttachMigration moves a topic from a cluster with Kafka 3.9 to one with another bucket, and
// back under another name. The target needs nothing of the source's bucket afterwards.
func TestAttachMigration(t *testing.T) {
	t.Parallel()
	reserveBrokers(t, 2)
	oldStore, newStore := fsStore(t), fsStore(t)
	o := backupOptions(oldStore, "old")
	var err error
	o.Install, err = install.Previous()
	if err != nil {
		t.Fatal(err)
	}
	old := startSite(t, o, "old")
	payments := old.create("payments", 2, 0)
	old.write("payments", payments, true, 3600)
	old.evict()
	offsets := old.savedRead("audit", "payments", payments, 20)
	old.backedUp("payments", payments)
	before := old.objects("/_shared/")

	s := startSite(t, backupOptions(newStore, "new"), "new")
	t.Log(s.tierfs(s.attachArgs(oldStore, "old", s.View())...))
	moved := s.attached("payments", payments, 0)
	s.resumes("audit", "payments", moved, offsets)
	if after := old.objects("/_shared/"); len(after) != len(before) {
		t.Errorf("the source's bucket had %d shared objects, and has %d", len(before), len(after))
	}
	s.write("payments", moved, true, 1800)
	s.evict()
	s.backedUp("payments", moved)
	s.tierfs("check", "--deep", s.View())

	t.Log(old.tierfs(old.attachArgs(newStore, "new", "--rename", "payments=returned", old.View())...))
	returned := old.attached("returned", moved, 0)
	old.write("returned", returned, true, 60)
	old.matches("returned", returned)
}

// TestRestoreWithTails restores a lost disk whose partitions have one replica.
func TestRestoreWithTails(t *testing.T) {
	t.Parallel()
	store := fsStore(t)
	s := startSite(t, backupOptions(store, "single"), "single")
	payments, quiet := s.create("payments", 2, 0), s.create("quiet", 1, 0)
	s.write("payments", payments, true, 3600)
	s.write("quiet", quiet, false, 6)
	s.evict()
	s.backedUp("payments", payments)
	s.backedUp("quiet", quiet)
	volume := s.status().Volume
	s.must(s.Broker.Kill())
	s.must(s.Daemon.Stop())
	s.wipe()
	t.Log(s.tierfs("restore", "--config", s.Daemon.Config(), "--volume", volume, "--take-ownership", s.BackingDir))
	s.up()
	s.matches("payments", payments)
	s.write("quiet", quiet, false, 6)
	s.matches("quiet", quiet)
}

//go:build nightly

package compat

import (
	"os"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/format/bucket"
	"github.com/tierfs/tierfs/internal/format/realignment"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/dirstore"
)

// The sweep and the commands of 0.4.0 neither report nor delete the objects of an unfinished realignment.
func TestOldBinaryIgnoresRealignment(t *testing.T) {
	release := fixture.BinaryOfCommit(t, release040)
	t.Parallel()
	store := fixture.FSStore(t)
	historyReplica(t, store, "new", 2, fixture.Binary).Stop() // gc would wait for minutes after a last reference
	old := historyReplica(t, store, "old", 1, release)
	old.Stop()
	raw, err := dirstore.Open(store.Root)
	old.Must(err)
	defer raw.Close()
	journal := realignment.Journal{Store: bucket.Plain(raw), Prefix: "tierfs", Cluster: "c"}
	old.Must(journal.Put(old.Ctx, realignment.Intent{Topic: "t", TopicID: fixture.SourceTopicID, Replicas: []int32{1, 2}}))
	old.Must(raw.Put(old.Ctx, journal.LeasePrefix()+"0", objstore.BytesBody([]byte("{}")), objstore.PutOptions{}))
	run := func(args ...string) {
		_, err := old.Daemon.Do(old.Ctx, args...)
		old.Must(err)
	}

	ageObjects(&fixture.Encoded{Plain: old})
	settings, err := os.ReadFile(old.Daemon.Config())
	old.Must(err)
	old.Must(os.WriteFile(old.Daemon.Config(), append(settings, "interval = \"1 s\"\nidle_timeout = \"0 s\"\n"...), 0o600))
	from := old.Daemon.Log().Len()
	old.Mount()
	old.Must(old.Daemon.Log().Await(old.Ctx, old.Daemon.Process(), from, "whole=true orphans=0 "))
	run("check", old.BackingDir)
	run("status", "--from", store.URL())
	run("topics", "--from", store.URL())
	old.Stop()
	ageObjects(&fixture.Encoded{Plain: old})
	run("gc", "--from", store.URL(), "--yes", "--volume-is-gone", "old", "old")
	old.Must(os.RemoveAll(old.Path(".tierfs"))) // a deleted volume gets no final check
	if n := countObjects(old, realignment.Dir, ""); n != 2 {
		t.Errorf("%d of the 2 objects are left", n)
	}
}

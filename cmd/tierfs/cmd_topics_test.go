package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/marker"
)

// directoryStore copies a bucket to a directory store, and returns the flags that name it.
func directoryStore(t *testing.T, b *catalogtest.Bucket) []string {
	t.Helper()
	dir := t.TempDir()
	if err := dirstore.Initialise(dir); err != nil {
		t.Fatal(err)
	}
	for _, key := range b.Keys() {
		content, _ := b.Bytes(key)
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, key)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, key), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return []string{"--from", "fs:" + dir, "--store-prefix", catalogtest.Prefix}
}

func TestTopicsCommand(t *testing.T) {
	b := catalogtest.New(t)
	empty := directoryStore(t, b)
	r := b.Replica("a", 1, 0)
	r.Log("orders-0").Upload(0, 5, 10)
	r.PutManifests()
	final, err := bucket.EncodeManifest(bucket.FinalManifest{
		Cluster: catalogtest.Cluster, Removed: time.Date(2020, 1, 2, 3, 4, 0, 0, time.UTC), Until: time.Date(2100, 1, 2, 3, 4, 0, 0, time.UTC),
		Manifest: bucket.Manifest{Path: "carts-0", Files: map[string][]byte{bucket.TopicFile: []byte("topic_id: old")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	key := bucket.FinalManifestKey(catalogtest.Prefix, "a", marker.NewIncarnation())
	b.Object(key, final, nil)
	intact := directoryStore(t, b)
	ended := time.Date(2026, 3, 1, 8, 0, 0, 5e8, time.UTC)
	must(t, clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", &clusterstate.Point{
		State: &clusterstate.State{Cluster: catalogtest.Cluster, Topics: []clusterstate.Topic{{Name: "orders", ID: catalogtest.TopicID}}},
		Ended: ended, Logs: map[string][]clusterstate.Log{catalogtest.TopicID: {{End: 10}}},
		Changes: []clusterstate.Change{{
			Topic: "orders", TopicID: catalogtest.TopicID, Before: ended, Lost: 6, Settings: []clusterstate.Setting{{Name: "retention.ms", Old: "9", New: "1"}},
		}},
	}))
	withPoint := directoryStore(t, b)
	b.Object(key, final[:len(final)-1], nil)
	damaged := directoryStore(t, b)
	for _, tc := range []struct {
		store  []string
		args   string
		status int
		says   string
	}{
		{intact, "", 0, "deleted 2020-01-02T03:04Z, kept until 2100-01-02T03:04Z"},
		{intact, "--topic ord* --json", 0, `"end_offset": 10`},
		{intact, "--history", 0, "no recovery points"},
		{intact, "--history", 0, "ERASED BEFORE of orders: the mounts have not reported later removals yet.\n  this ends by itself"},
		{withPoint, "--history --topic orders", 0, "2026-03-01T08:00:01Z  "},
		{withPoint, "--history", 0, "retention.ms changed from 9 to 1\n  tierfs attach --from 'fs:"},
		{withPoint, "--history --store-share-prefix p --kafka-bootstrap-servers k:1", 0, " --store-share-prefix=p --bootstrap-server k:1 "},
		{withPoint, "--history --json", 0, `"earliest_point": "2026-03-01T08:00:00.5Z"`},
		{intact, "--topic order", 1, `no topic matches "order"`},
		{intact, "--topic orders --topic carts", 0, "kept until"},
		{intact, "--topic carts --topic orders --json", 0, `"end_offset": 10`},
		{intact, "--topic orders --topic cart", 1, `no topic matches "cart"`},
		{intact, "--cluster other", 1, "the store has " + catalogtest.Cluster},
		{intact, "--cluster=", 2, "--cluster is empty"},
		{damaged, "", 1, key + " cannot be used"},
		{empty, "", 1, "check the bucket and the prefix"},
	} {
		out, err := runHere(t, nil, append(append([]string{"topics"}, tc.store...), strings.Fields(tc.args)...)...)
		if err != nil {
			out += err.Error()
		}
		if exitStatus(err) != tc.status || !strings.Contains(out, tc.says) {
			t.Errorf("topics %s: exit status %d, want %d and %q in:\n%s", tc.args, exitStatus(err), tc.status, tc.says, out)
		}
	}
}

func TestTopicsShowsWhatIsNotBackedUp(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("orders-0").Tail(0, 5)
	r.Topic = "mixed"
	r.Log("mixed-0")
	r.Backup()
	r.Topic = "scratch"
	r.Log("scratch-0").Upload(0, 5)
	r.PutManifests()

	other := b.Replica("b", 2, 0)
	other.Topic = "mixed"
	other.Log("mixed-1")
	other.Topic = "sealed"
	other.Log("sealed-0").Upload(0, 5)
	other.PutManifests()
	store := directoryStore(t, b)

	const untiered, partial = "not tiered, or new", "not backed up"
	for topic, state := range map[string]string{"orders": "-", "scratch": untiered, "mixed": partial, "sealed": partial} {
		args := append([]string{"topics", "--topic", topic}, store...)
		out, err := runHere(t, nil, args...)
		if err != nil || !strings.HasSuffix(out, "  "+state+"\n") {
			t.Errorf("got %v, want the state %q in:\n%s", err, state, out)
		}

		out, err = runHere(t, nil, append(args, "--json")...)
		if want := fmt.Sprintf(`"backed_up": %t`, state == "-"); err != nil || !strings.Contains(out, want) {
			t.Errorf("got %v, want %s for %s", err, want, topic)
		}
	}
}

//go:build ci

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

func TestCatCommand(t *testing.T) {
	b := catalogtest.New(t)
	empty := directoryStore(t, b)
	r := b.Replica("a", 1, time.Hour)
	l := r.Log("orders-0").Upload(0, 5, 10, 15)
	r.PutManifests()
	intact := directoryStore(t, b)
	must(t, b.Delete(t.Context(), l.Key(l.Markers[1], ".log")))
	damaged := directoryStore(t, b)
	must(t, b.Delete(t.Context(), l.Key(l.Markers[0], ".log")))
	l.Start, r.Files[bucket.LogStartFile] = 10, []byte("0\n1\norders 0 2\n")
	l.Markers[2].FirstTimestamp = segmenttest.Time(10).UnixMicro()
	l.Markers[2].MaxTimestamp = segmenttest.Time(14).UnixMicro()
	r.PutManifests()
	remote := directoryStore(t, b)
	const onlyRemote = "orders-0: offsets 2 to 9 are only in Kafka's own remote storage"
	scratch := filepath.Join(strings.TrimPrefix(intact[1], "fs:"), ".tierfs-tmp")
	must(t, os.RemoveAll(scratch))
	for _, tc := range []struct {
		store         []string
		args          string
		status, lines int
		says          string
	}{
		{intact, "orders", 0, 15, "orders-0: the store ends before offset 15\n"},
		{intact, "--offset 3 --count 1 orders", 0, 1, `{"topic":"orders","partition":0,"offset":3,"timestamp":1700000000003,"key":null,"value":"` + catalogtest.TopicID + `3 0","headers":[]}`},
		{intact, "--format raw --until 2023-11-14T22:13:20.002Z --topic-id orders=" + catalogtest.TopicID + " orders", 0, 2, "0 0\n" + catalogtest.TopicID + "1 0\n"},
		{intact, "--offset 16 orders", 1, 0, "tierfs: orders-0: --offset 16 is beyond"},
		{intact, "--partition 1 orders", 1, 0, "no partition 1"},
		{intact, "--partition 1 --partition 0 orders", 2, 0, "is repeated"},
		{intact, "--volume a orders", 2, 0, "omit --volume"},
		{intact, "order", 1, 0, "did you mean orders?"},
		{intact, "--cluster other orders", 2, 0, "use --cluster " + catalogtest.Cluster},
		{intact, "--topic-id other=" + catalogtest.TopicID + " orders", 2, 0, "no id for the topic orders"},
		{intact, "--cluster= orders", 2, 0, "--cluster is empty"},
		{intact, "--offset -1 orders", 2, 0, "negative"},
		{intact, "--count 0 orders", 2, 0, "at least 1"},
		{intact, "--format csv orders", 2, 0, "use json or raw"},
		{intact, "--isolation none orders", 2, 0, "use read_committed"},
		{intact, "--since soon orders", 2, 0, "--since: "},
		{intact, "--since 2200-01-01 orders", 0, 0, "2200-01-01T00:00:00Z is in the future"},
		{intact, "--since 1h --until 2h orders", 2, 0, "not after --since"},
		{intact, "--max-batch-size 4GiB orders", 2, 0, "1MiB to 2047MiB"},
		{damaged, "orders", 1, 5, "tierfs: orders-0: offsets 5 to 9 are missing"},
		{remote, "orders", 1, 5, onlyRemote},
		{remote, "--offset 4 orders", 1, 5, onlyRemote},
		{remote, "--offset 1 orders", 1, 0, "below the log start offset 2"},
		{remote, "--offset 10 orders", 0, 5, ""},
		{remote, "--since 2023-11-14T22:13:20.010Z orders", 1, 5, onlyRemote},
		{remote, "--since 2023-11-14T22:13:20.011Z orders", 0, 4, ""},
		{empty, "orders", 1, 0, "check the bucket and the prefix"},
		{[]string{"--from", "fs:" + scratch}, "orders", 1, 0, "correct the path"},
	} {
		var stdout, stderr strings.Builder
		p := program{stdout: &stdout, stderr: &stderr}
		err := p.run(t.Context(), slices.Concat([]string{"cat"}, tc.store, strings.Fields(tc.args)))
		out := stdout.String() + stderr.String()
		if err != nil {
			out += err.Error()
		}
		if exitStatus(err) != tc.status || strings.Count(stdout.String(), "\n") != tc.lines || !strings.Contains(out, tc.says) {
			t.Errorf("cat %s: exit status %d, want %d, %d records and %q in:\n%s", tc.args, exitStatus(err), tc.status, tc.lines, tc.says, out)
		}
	}
	if _, err := os.Stat(scratch); err == nil {
		t.Error("cat has written to the store's directory")
	}
}

//go:build nightly

package recovery

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// cleanedTopics has the value that all keys of each topic must have after a recovery. In each topic
// a transaction overwrites "old" with "new", and its marker is in the active segment.
var cleanedTopics = map[string]string{
	"t-merged":  "new", // committed; the cleaner makes one segment of both values
	"t-apart":   "new", // committed; the cleaner leaves the bytes of the transaction's segment as they are
	"t-aborted": "old", // the cleaner removes the records, except for those in the active segment
	"t-open":    "old",
}

const cleanedKeys = 100

// TestAttachCleanedTransactions recovers compacted logs that end before a marker that Kafka's log
// cleaner has already acted on.
func TestAttachCleanedTransactions(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	var until string
	if !t.Run("source", func(t *testing.T) { until = cleanTransactions(t, store) }) {
		return
	}
	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	_, err := s.Daemon.Do(s.Ctx, s.AttachArgs(store, "lost", "--topic", "emptied", "--until", until, s.View())...)
	if err == nil || !strings.Contains(err.Error(), "emptied-0: --until leaves no record") {
		t.Errorf("attach of a topic that was emptied after --until: %v", err)
	}
	cut := s.AttachArgs(store, "lost", "--topic", "t-*", "--until", until, "--split-transactions", s.View())
	for name := range cleanedTopics {
		cut = append(cut, "--rename", name+"=cut-"+name)
	}
	t.Log(s.Tierfs(cut...))

	// Without the tails, the store is as after a crash before the markers' backup.
	indexes, err := filepath.Glob(filepath.Join(store.Root, "tierfs", "*", ".tierfs", "tail-*"))
	s.Must(err)
	for _, name := range indexes {
		s.Must(os.Remove(name))
	}
	out := s.Tierfs(s.AttachArgs(store, "lost", "--topic", "t-*", "--split-transactions", s.View())...)
	t.Log(out)
	if strings.Count(out, "\ncommitted: ") != 2 {
		t.Error("the report does not name two committed transactions")
	}
	for name, want := range cleanedTopics {
		checkValues(s, "cat of "+name, catValues(s, store, name), want)
		checkValues(s, name, consumeValues(s, name), want)
		checkValues(s, "cut-"+name, consumeValues(s, "cut-"+name), want)
	}
}

// cleanTransactions writes the topics, and returns a time just before the markers.
func cleanTransactions(t *testing.T, store rig.Store) (until string) {
	s := fixture.StartSite(t, fixture.BackupOptions(store, "lost"), "lost")
	emptied := s.Create("emptied", 1, 0)
	s.Write("emptied", emptied, false, 6)
	transactions := map[string]*kgo.Client{}
	for name := range cleanedTopics {
		s.Create(name, 1, cleanedKeys, "config.min.compaction.lag.ms=9000000000000", "config.file.delete.delay.ms=100")
		plain := s.ProducerOf(name)
		txn := s.ProducerOf(name, kgo.TransactionalID(name), kgo.TransactionTimeout(15*time.Minute))
		setValues(s, plain, "old", cleanedKeys)
		fillSegment(s, plain)
		s.Must(txn.BeginTransaction())
		fillSegment(s, plain)
		setValues(s, txn, "new", cleanedKeys)
		fillSegment(s, plain)
		setValues(s, txn, "new", 1)
		transactions[name] = txn
	}
	before := time.Now()
	s.Eventually("the clock advances", func() (bool, error) { return time.Since(before) > time.Millisecond, nil })
	s.MustDo("trim", "topic=emptied", "offset=6")
	for name, outcome := range map[string]kgo.TransactionEndTry{"t-merged": kgo.TryCommit, "t-apart": kgo.TryCommit, "t-aborted": kgo.TryAbort} {
		s.Must(transactions[name].EndTransaction(s.Ctx, outcome))
		s.Eventually("the marker is written", func() (bool, error) {
			o := s.Offsets(name, ledger.New(1, 0))
			return maps.Equal(o.Stable, o.End), nil
		})
	}
	s.MustDo("alter", "topic=t-merged", "config.segment.bytes=67108864")
	for name := range cleanedTopics {
		s.MustDo("alter", "topic="+name, "config.min.compaction.lag.ms=0")
	}
	for name := range cleanedTopics {
		awaitCleaned(s.Node, name, 1)
		s.BackedUp(name, ledger.New(1, 0))
	}
	for name, removed := range map[string]string{"t-merged": "old", "t-apart": "old", "t-aborted": "new"} {
		s.Eventually("the store has the cleaned "+name, func() (bool, error) {
			out := s.Tierfs("cat", "--from", store.URL(), "--isolation", "read_uncommitted", "--format", "raw", name)
			return strings.Count(out, removed+"\n") <= 1, nil
		})
	}
	s.Eventually("the store has the deletion", func() (bool, error) {
		return !strings.Contains(s.Tierfs("cat", "--from", store.URL(), "emptied"), "key"), nil
	})
	// Only a later point shows that the store has all records of t-open before that time.
	isLater := func(p *clusterstate.Point) bool { return p.State.Captured.After(before.Add(5 * time.Second)) }
	s.Must(s.Store.AwaitPoint(s.Ctx, s.ID, "a later time", isLater))
	s.Must(s.Kill())
	return before.UTC().Format(time.RFC3339Nano)
}

func setValues(s *fixture.Site, client *kgo.Client, value string, keys int) {
	s.T.Helper()
	var all []*kgo.Record
	for key := range keys {
		all = append(all, kgo.KeyStringRecord(fmt.Sprint("key-", key), value))
	}
	s.Must(client.ProduceSync(s.Ctx, all...).FirstErr())
}

// fillSegment writes a record with a unique key. Two of them do not fit into one segment.
func fillSegment(s *fixture.Site, client *kgo.Client) {
	s.T.Helper()
	s.Must(client.ProduceSync(s.Ctx, kgo.KeySliceRecord([]byte(rand.Text()), bytes.Repeat([]byte{'x'}, 600<<10))).FirstErr())
}

// consumeValues returns the last value of each key that a read_committed consumer gets.
func consumeValues(s *fixture.Site, name string) map[string]string {
	s.T.Helper()
	o := s.Offsets(name, ledger.New(1, 0))
	if !maps.Equal(o.Stable, o.End) {
		s.T.Fatalf("%s has an open transaction: %+v", name, o)
	}
	client := s.ProducerOf(name, kgo.ConsumeTopics(name), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	values := map[string]string{}
	for next := int64(0); next < o.End[0]; {
		fetches := client.PollFetches(s.Ctx)
		s.Must(fetches.Err())
		for _, r := range fetches.Records() {
			values[string(r.Key)] = string(r.Value)
			next = r.Offset + 1
		}
	}
	return values
}

// catValues returns the last value of each key that `tierfs cat` prints.
func catValues(s *fixture.Site, store rig.Store, name string) map[string]string {
	s.T.Helper()
	values := map[string]string{}
	for line := range strings.Lines(s.Tierfs("cat", "--from", store.URL(), "--cluster", fixture.ClusterNamed("lost"), name)) {
		var r struct{ Key, Value string }
		if strings.HasPrefix(line, "{") {
			s.Must(json.Unmarshal([]byte(line), &r))
			values[r.Key] = r.Value
		}
	}
	return values
}

func checkValues(s *fixture.Site, what string, values map[string]string, want string) {
	s.T.Helper()
	counts := map[string]int{}
	for key := range cleanedKeys {
		counts[values[fmt.Sprint("key-", key)]]++
	}
	if counts[want] != cleanedKeys {
		s.T.Errorf("%s has these numbers of keys by value: %v; want only %q", what, counts, want)
	}
}

package integration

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

	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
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
	store := fsStore(t)
	var until string
	if !t.Run("source", func(t *testing.T) { until = cleanTransactions(t, store) }) {
		return
	}
	s := startSite(t, backupOptions(store, "new"), "new")
	_, err := s.Daemon.Do(s.ctx, s.attachArgs(store, "lost", "--topic", "emptied", "--until", until, s.View())...)
	if err == nil || !strings.Contains(err.Error(), "emptied-0: --until leaves no record") {
		t.Errorf("attach of a topic that was emptied after --until: %v", err)
	}
	cut := s.attachArgs(store, "lost", "--topic", "t-*", "--until", until, s.View())
	for name := range cleanedTopics {
		cut = append(cut, "--rename", name+"=cut-"+name)
	}
	t.Log(s.tierfs(cut...))

	// Without the tails, the store is as after a crash before the markers' backup.
	indexes, err := filepath.Glob(filepath.Join(store.Root, "tierfs", "*", ".tierfs", "tail-*"))
	s.must(err)
	for _, name := range indexes {
		s.must(os.Remove(name))
	}
	out := s.tierfs(s.attachArgs(store, "lost", "--topic", "t-*", s.View())...)
	t.Log(out)
	if strings.Count(out, "\ncommitted: ") != 2 {
		t.Error("the report does not name two committed transactions")
	}
	for name, want := range cleanedTopics {
		s.hasValues("cat of "+name, s.catValues(store, name), want)
		s.hasValues(name, s.consumeValues(name), want)
		s.hasValues("cut-"+name, s.consumeValues("cut-"+name), want)
	}
}

// cleanTransactions writes the topics, and returns a time just before the markers.
func cleanTransactions(t *testing.T, store rig.Store) (until string) {
	s := startSite(t, backupOptions(store, "lost"), "lost")
	emptied := s.create("emptied", 1, 0)
	s.write("emptied", emptied, false, 6)
	transactions := map[string]*kgo.Client{}
	for name := range cleanedTopics {
		s.create(name, 1, cleanedKeys, "config.min.compaction.lag.ms=9000000000000", "config.file.delete.delay.ms=100")
		plain := s.producerOf(name)
		txn := s.producerOf(name, kgo.TransactionalID(name), kgo.TransactionTimeout(15*time.Minute))
		s.setValues(plain, "old", cleanedKeys)
		s.fillSegment(plain)
		s.must(txn.BeginTransaction())
		s.fillSegment(plain)
		s.setValues(txn, "new", cleanedKeys)
		s.fillSegment(plain)
		s.setValues(txn, "new", 1)
		transactions[name] = txn
	}
	before := time.Now()
	s.eventually("the clock advances", func() (bool, error) { return time.Since(before) > time.Millisecond, nil })
	s.do("trim", "topic=emptied", "offset=6")
	for name, outcome := range map[string]kgo.TransactionEndTry{"t-merged": kgo.TryCommit, "t-apart": kgo.TryCommit, "t-aborted": kgo.TryAbort} {
		s.must(transactions[name].EndTransaction(s.ctx, outcome))
		s.eventually("the marker is written", func() (bool, error) {
			o := s.offsets(name, ledger.New(1, 0))
			return maps.Equal(o.Stable, o.End), nil
		})
	}
	s.do("alter", "topic=t-merged", "config.segment.bytes=67108864")
	for name := range cleanedTopics {
		s.do("alter", "topic="+name, "config.min.compaction.lag.ms=0")
	}
	for name := range cleanedTopics {
		s.cleaned(name, 1)
		s.backedUp(name, ledger.New(1, 0))
	}
	for name, removed := range map[string]string{"t-merged": "old", "t-apart": "old", "t-aborted": "new"} {
		s.eventually("the store has the cleaned "+name, func() (bool, error) {
			out := s.tierfs("cat", "--from", store.URL(), "--isolation", "read_uncommitted", "--format", "raw", name)
			return strings.Count(out, removed+"\n") <= 1, nil
		})
	}
	s.eventually("the store has the deletion", func() (bool, error) {
		return !strings.Contains(s.tierfs("cat", "--from", store.URL(), "emptied"), "key"), nil
	})
	s.must(s.Kill())
	return before.UTC().Format(time.RFC3339Nano)
}

func (s *site) setValues(client *kgo.Client, value string, keys int) {
	s.t.Helper()
	var all []*kgo.Record
	for key := range keys {
		all = append(all, kgo.KeyStringRecord(fmt.Sprint("key-", key), value))
	}
	s.must(client.ProduceSync(s.ctx, all...).FirstErr())
}

// fillSegment writes a record with a unique key. Two of them do not fit into one segment.
func (s *site) fillSegment(client *kgo.Client) {
	s.t.Helper()
	s.must(client.ProduceSync(s.ctx, kgo.KeySliceRecord([]byte(rand.Text()), bytes.Repeat([]byte{'x'}, 600<<10))).FirstErr())
}

// consumeValues returns the last value of each key that a read_committed consumer gets.
func (s *site) consumeValues(name string) map[string]string {
	s.t.Helper()
	o := s.offsets(name, ledger.New(1, 0))
	if !maps.Equal(o.Stable, o.End) {
		s.t.Fatalf("%s has an open transaction: %+v", name, o)
	}
	client := s.producerOf(name, kgo.ConsumeTopics(name), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	values := map[string]string{}
	for next := int64(0); next < o.End[0]; {
		fetches := client.PollFetches(s.ctx)
		s.must(fetches.Err())
		for _, r := range fetches.Records() {
			values[string(r.Key)] = string(r.Value)
			next = r.Offset + 1
		}
	}
	return values
}

// catValues returns the last value of each key that `tierfs cat` prints.
func (s *site) catValues(store rig.Store, name string) map[string]string {
	s.t.Helper()
	values := map[string]string{}
	for line := range strings.Lines(s.tierfs("cat", "--from", store.URL(), "--cluster", clusterNamed("lost"), name)) {
		var r struct{ Key, Value string }
		if strings.HasPrefix(line, "{") {
			s.must(json.Unmarshal([]byte(line), &r))
			values[r.Key] = r.Value
		}
	}
	return values
}

func (s *site) hasValues(what string, values map[string]string, want string) {
	s.t.Helper()
	counts := map[string]int{}
	for key := range cleanedKeys {
		counts[values[fmt.Sprint("key-", key)]]++
	}
	if counts[want] != cleanedKeys {
		s.t.Errorf("%s has these numbers of keys by value: %v; want only %q", what, counts, want)
	}
}

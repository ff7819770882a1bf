//go:build nightly

package recovery

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	// Each record of a keyedLog is a batch of one size, so that Kafka rolls at known offsets.
	keyedRecordsPerSegment = 100
	keyedValueSize         = 10350

	cleanerPaused  = "config.min.compaction.lag.ms=3600000"
	cleanerRunning = "config.min.compaction.lag.ms=0"
)

// A keyedLog is a compacted topic with one partition, in which the test chooses each record's key.
type keyedLog struct {
	*fixture.Site
	topic string
	acked []keyedRecord
}

// A keyedRecord has its value without the padding. A tombstone's value is empty.
type keyedRecord struct {
	Offset     int64
	Key, Value string
}

// newKeyedLog creates a topic that the cleaner leaves alone until runCleaner.
func newKeyedLog(s *fixture.Site, topic string, args ...string) *keyedLog {
	s.Create(topic, 1, 1, append(args, cleanerPaused)...)
	return &keyedLog{Site: s, topic: topic}
}

// put writes a value for the keys from, and up to but not including, to.
func (l *keyedLog) put(from, to int, value string) {
	l.T.Helper()
	l.produce(from, to, fmt.Appendf(nil, "%-*s", keyedValueSize, value))
}

// delete writes a tombstone for the keys from, and up to but not including, to.
func (l *keyedLog) delete(from, to int) {
	l.T.Helper()
	l.produce(from, to, nil)
}

func (l *keyedLog) produce(from, to int, value []byte) {
	l.T.Helper()
	// The cleaner would keep an empty batch for each idempotent producer.
	client := l.client(kgo.DefaultProduceTopic(l.topic), kgo.DisableIdempotentWrite(), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	defer client.Close()

	for key := from; key < to; key++ {
		r, err := client.ProduceSync(l.Ctx, kgo.KeySliceRecord(fmt.Appendf(nil, "key-%04d", key), value)).First()
		l.Must(err)
		l.acked = append(l.acked, keyedRecordOf(r))
	}
}

// client returns a client that soon notices a new leader. The caller must close it.
func (l *keyedLog) client(options ...kgo.Opt) *kgo.Client {
	l.T.Helper()
	client, err := kgo.NewClient(slices.Concat(l.Options, options, []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond)})...)
	l.Must(err)
	return client
}

func keyedRecordOf(r *kgo.Record) keyedRecord {
	return keyedRecord{r.Offset, string(r.Key), strings.TrimSpace(string(r.Value))}
}

// end returns the high watermark.
func (l *keyedLog) end() int64 { return l.Offsets(l.topic, ledger.New(1, 0)).End[0] }

// served returns the records that a consumer gets from the leader.
func (l *keyedLog) served() (all []keyedRecord) {
	l.T.Helper()
	end := l.end()
	client := l.client(kgo.ConsumeTopics(l.topic))
	defer client.Close()

	for len(all) == 0 || all[len(all)-1].Offset+1 < end {
		fetches := client.PollFetches(l.Ctx)
		l.Must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { all = append(all, keyedRecordOf(r)) })
	}
	return all
}

// compactAll lets the leader's cleaner compact all sealed segments, and returns what a consumer then
// gets. That must be the last record of each key, so a deleted key has only its tombstone.
func (l *keyedLog) compactAll(leader *fixture.Node) []keyedRecord {
	l.T.Helper()
	l.runCleaner(leader)

	last := map[string]keyedRecord{}
	for _, r := range l.acked {
		last[r.Key] = r
	}
	want := slices.SortedFunc(maps.Values(last), func(a, b keyedRecord) int { return cmp.Compare(a.Offset, b.Offset) })
	if diff := keyedDifference(l.served(), want); diff != "" {
		l.T.Fatalf("after the cleaning, %s %s", l.topic, diff)
	}
	return want
}

// runCleaner lets the cleaners of these brokers compact all sealed segments, and pauses them again.
func (l *keyedLog) runCleaner(replicas ...*fixture.Node) {
	l.T.Helper()
	l.MustDo("alter", "topic="+l.topic, cleanerRunning)
	for _, f := range replicas {
		awaitCleaned(f, l.topic, slices.Max(basesOf(f, l.topic)))
	}
	l.MustDo("alter", "topic="+l.topic, cleanerPaused)
}

// checkServed checks that a consumer gets exactly these records.
func (l *keyedLog) checkServed(want []keyedRecord) {
	l.T.Helper()
	if diff := keyedDifference(l.served(), want); diff != "" {
		l.T.Errorf("a consumer of %s %s", l.topic, diff)
	}
}

// catDifference runs `tierfs cat`, and returns how its result differs from these records, or "".
func (l *keyedLog) catDifference(want []keyedRecord, flags ...string) string {
	l.T.Helper()
	r, err := l.Daemon.Run(l.Ctx, append([]string{"cat", "--from", l.Store.URL(), l.topic}, flags...)...)
	l.Must(err)

	var printed []keyedRecord
	for line := range strings.Lines(r.Stdout) {
		var record keyedRecord
		l.Must(json.Unmarshal([]byte(line), &record))
		record.Value = strings.TrimSpace(record.Value)
		printed = append(printed, record)
	}

	diff := keyedDifference(printed, want)
	if diff == "" && r.Code == 0 {
		return ""
	}
	return fmt.Sprintf("cat %s %q %s, with exit status %d: %s", l.topic, flags, diff, r.Code, r.Stderr)
}

// awaitCatPrints waits until `tierfs cat` prints exactly the wanted records of each log.
func awaitCatPrints(f *fixture.Node, want map[*keyedLog][]keyedRecord) {
	f.T.Helper()
	var differences string
	err := wait.Until(f.Ctx, func() (bool, error) {
		differences = ""
		for l, records := range want {
			differences += l.catDifference(records)
		}
		return differences == "", nil
	})
	if err != nil {
		f.T.Errorf("%v:\n%s", err, differences)
	}
}

// keyedDifference describes how got differs from want, or returns "".
func keyedDifference(got, want []keyedRecord) string {
	if slices.Equal(got, want) {
		return ""
	}
	onlyIn := func(a, b []keyedRecord) int {
		return len(slices.DeleteFunc(slices.Clone(a), func(r keyedRecord) bool { return slices.Contains(b, r) }))
	}
	return fmt.Sprintf("lacks %d of %d records, and has %d others", onlyIn(want, got), len(want), onlyIn(got, want))
}

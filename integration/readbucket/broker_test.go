//go:build nightly

package readbucket

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
)

const readBucketSettings = `
[retention]
delete_grace = "1 s"
default_local_retention_age = "30 d"
[[retention.topic]]
name = "tr*"
compression = "zstd"
[backup]
enabled = true
interval = "2 s"
[housekeeping]
manifest_upload_interval = "2 s"
`

// TestReadBucket checks the commands that read a bucket without a broker against a real Kafka.
func TestReadBucket(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	b.fill()
	b.awaitStored()

	// The subtests share the broker and the bucket, and must change neither.
	t.Run("cat", func(t *testing.T) { testCat(t, b) })
	t.Run("mount", b.checkMount)
	t.Run("serve", func(t *testing.T) { testServe(t, b) }) // the exception, and therefore the last
}

// newReadBucket starts a broker without topics.
func newReadBucket(t *testing.T) *readBucket {
	store, endpoint := fixture.S3Store(t)
	f := fixture.NewNode(t, store, readBucketOptions())
	f.MustUp()
	return watchBucket(f, endpoint)
}

func readBucketOptions() rig.Options {
	return rig.Options{
		Settings: readBucketSettings, Connect: true, Broker: map[string]string{"log.cleaner.backoff.ms": "200", "log.segment.bytes": "1048576"},
	}
}

// watchBucket puts a proxy for readers in front of a broker's S3 server.
func watchBucket(f *fixture.Node, endpoint string) *readBucket {
	watcher, err := proxy.Start(endpoint)
	f.Must(err)
	f.T.Cleanup(func() {
		defer watcher.Close()
		requests := watcher.Requests()
		if len(requests) == 0 {
			f.T.Error("the proxy saw no request")
		}
		for _, r := range requests {
			if r.Method != http.MethodGet && r.Method != http.MethodHead {
				f.T.Errorf("a reader of the bucket sent %s %s", r.Method, r.Path)
			}
		}
	})

	config := filepath.Join(f.T.TempDir(), "reader.toml")
	f.Must(os.WriteFile(config, []byte(strings.Replace(f.Store.Settings, endpoint, watcher.Endpoint, 1)), 0o600))
	return &readBucket{
		Node: f, topics: map[string]int{}, first: time.Now().Add(-time.Hour).Truncate(time.Second), proxy: watcher,
		from: []string{"--from", "s3://" + filepath.Base(f.Store.Root) + "/tierfs", "--config", config},
		env:  append(os.Environ(), f.Store.Env...),
	}
}

// fill writes topics of every kind. Each partition gets sealed segments and a tail.
func (b *readBucket) fill() {
	plain := b.producer()
	b.create("plain", 3)
	b.send(plain, "plain", 0, 6000)
	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		b.create(codec, 1, "config.compression.type="+codec) // the broker compresses with its own libraries
		b.send(plain, codec, 0, 2000)
	}
	b.create("appendtime", 1, "config.message.timestamp.type=LogAppendTime")
	b.send(plain, "appendtime", 0, 1200)
	b.create("trimmed", 1)
	b.send(plain, "trimmed", 0, 3000)
	b.MustDo("trim", "topic=trimmed", fmt.Sprint("offset=", trimmedStart))

	// A new topic adopts an existing directory, and the broker serves old message formats unchanged.
	old, _, next := segmenttest.KafkaOld(0, 50, 7, 300)
	b.Must(os.Mkdir(filepath.Join(b.View(), "old-0"), 0o755))
	b.Must(os.WriteFile(filepath.Join(b.View(), "old-0", fmt.Sprintf("%020d.log", 0)), old, 0o644))
	b.Must(os.WriteFile(filepath.Join(b.View(), "old-0", fmt.Sprintf("%020d.log", next)), nil, 0o644))
	b.create("old", 1)
	b.send(plain, "old", 0, 1200)

	b.create("transactions", 1)
	b.open = b.sendTransactions(plain, "transactions")
	b.Must(b.open.BeginTransaction())
	b.send(b.open, "transactions", 4000, 10)
	b.send(plain, "transactions", 4010, 10)

	b.create("compacted", 1, "config.cleanup.policy=compact", "config.min.compaction.lag.ms=9000000000000")
	b.sendTransactions(plain, "compacted")
	b.MustDo("alter", "topic=compacted", "config.min.compaction.lag.ms=0", "config.min.cleanable.dirty.ratio=0.001")
	b.Eventually("the topic is compacted", func() (bool, error) {
		logs := b.logsOf("compacted-0")
		active := strings.TrimLeft(strings.TrimSuffix(filepath.Base(logs[len(logs)-1]), ".log"), "0")
		text, err := os.ReadFile(filepath.Join(b.View(), "cleaner-offset-checkpoint"))
		return strings.Contains(string(text), "compacted 0 "+active+"\n"), err
	})
}

func (b *readBucket) create(topic string, partitions int, configs ...string) {
	b.MustDo("create", append([]string{"topic=" + topic, fmt.Sprint("partitions=", partitions)}, configs...)...)
	b.topics[topic] = partitions
}

func (b *readBucket) producer(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(b.Bootstrap(), ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(64<<10), kgo.DisableClientMetrics())...)
	b.Must(err)
	b.T.Cleanup(client.Close)
	return client
}

// send produces the records with n consecutive numbers. They have 1.3 KB on average, and timestamps
// that are about 10 ms apart, but not in order.
func (b *readBucket) send(client *kgo.Client, topic string, from, n int) {
	var records []*kgo.Record
	for i := from; i < from+n; i++ {
		random := rand.New(rand.NewPCG(uint64(i), 1))
		r := &kgo.Record{
			Topic: topic, Partition: int32(i % b.topics[topic]), Key: fmt.Append(nil, "key-", random.IntN(1500)),
			Timestamp: b.first.Add(time.Duration(10*i+random.IntN(50)) * time.Millisecond),
		}
		switch i % 8 {
		case 0: // a tombstone
		case 1:
			r.Value, r.Key = []byte{}, append(r.Key, 0xff)
		case 2, 3:
			r.Value = fmt.Appendf(nil, `{"customer": "%c", "amount": %d, "note": "é\n"}`, 'a'+i%3, i)
		default:
			r.Value = segmenttest.Payload(uint64(i)<<32, 2500)
		}
		if i%5 == 0 {
			r.Headers = []kgo.RecordHeader{{Key: "h", Value: []byte("\"\x00\u2028")}, {Key: "h"}, {Value: []byte{}}, {Key: "b", Value: []byte{0xc3}}}
		}
		if i%7 == 0 && topic != "compacted" {
			r.Key = nil
		}
		records = append(records, r)
	}
	b.Must(client.ProduceSync(b.Ctx, records...).FirstErr())
}

// sendTransactions interleaves short transactions, long ones whose markers are in later segments, and
// records without a transaction. It returns a transactional producer.
func (b *readBucket) sendTransactions(plain *kgo.Client, topic string) *kgo.Client {
	timeout := kgo.TransactionTimeout(15 * time.Minute)
	short, long := b.producer(kgo.TransactionalID(topic+"-short"), timeout), b.producer(kgo.TransactionalID(topic+"-long"), timeout)
	for round := range 8 {
		if round%4 == 0 {
			b.Must(long.BeginTransaction())
		}
		b.send(long, topic, 500*round, 100)
		b.Must(short.BeginTransaction())
		b.send(short, topic, 500*round+100, 200)
		b.send(plain, topic, 500*round+300, 200)
		b.Must(short.EndTransaction(b.Ctx, round%3 != 1))
		if round%4 == 3 {
			b.Must(long.EndTransaction(b.Ctx, round == 3))
		}
	}
	// The broker writes the markers after it has answered.
	b.Eventually("all transactions have their markers", func() (bool, error) {
		stable, err := kadm.NewClient(plain).ListCommittedOffsets(b.Ctx, topic)
		return stable[topic][0].Offset == 4000+8+2, err
	})
	return short
}

// awaitStored waits until the bucket has the same offsets and sealed segments as the broker.
func (b *readBucket) awaitStored() {
	admin, names := kadm.NewClient(b.producer()), slices.Collect(maps.Keys(b.topics))
	starts, err := admin.ListStartOffsets(b.Ctx, names...)
	b.Must(err)
	ends, err := admin.ListEndOffsets(b.Ctx, names...)
	b.Must(err)
	var differs string
	defer func() {
		if b.T.Failed() {
			b.T.Log(differs)
		}
	}()
	b.Eventually("the bucket has all topics", func() (bool, error) {
		var report topicreport.Report
		out, err := b.command(b.Ctx, "topics", "--json").Output()
		differs = fmt.Sprint(err, string(out))
		if err != nil || json.Unmarshal(out, &report) != nil || len(report.Topics) != len(b.topics) {
			return false, nil
		}
		for _, t := range report.Topics {
			if len(t.Partitions) == 0 { // only the saved cluster state has the topic so far
				return false, nil
			}
			for _, p := range t.Partitions {
				logs, size := b.logsOf(fmt.Sprint(t.Name, "-", p.Number)), int64(0)
				for _, path := range logs[:len(logs)-1] {
					if info, err := os.Stat(path); err == nil { // the broker may be deleting it
						size += info.Size()
					}
				}
				got := fmt.Sprint(len(t.Partitions), p.Start, p.End, p.Segments, p.Bytes-p.TailBytes)
				if want := fmt.Sprint(b.topics[t.Name], starts[t.Name][p.Number].Offset, ends[t.Name][p.Number].Offset, len(logs)-1, size); got != want {
					differs = fmt.Sprintf("%s-%d: the partition count, offsets, segments and bytes are %s, want %s", t.Name, p.Number, got, want)
					return false, nil
				}
			}
		}
		return true, nil
	})
}

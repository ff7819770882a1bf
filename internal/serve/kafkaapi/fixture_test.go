package kafkaapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/segread"
	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/groups"
	"github.com/tierfs/tierfs/internal/serve/logview"
	"github.com/tierfs/tierfs/internal/testutil/pipetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	pollInterval = 10 * time.Second
	otherTopicID = "AAAAAAAAAAAAAAAAAAAAAg"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// world is a bucket with one volume, and the options of a server for it.
type world struct {
	t testing.TB
	*catalogtest.Bucket
	replica *catalogtest.Replica
	meter   *catalogtest.Meter // counts the servers' reads

	follow   follow.Options
	server   Options
	memory   int64  // for pieces and indexes
	stateDir string // a new one for each server if it is empty
	log      logBuffer
	started  *Server // the last one
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, Bucket: catalogtest.New(t), memory: 64 << 20}
	w.replica = w.Replica("a", 1, 0)
	w.meter = &catalogtest.Meter{Store: w.Bucket}
	w.follow = follow.Options{Interval: pollInterval}
	w.server = Options{Peers: Peers{All: []Address{{"replica", 9092}}}, Memory: 64 << 20, Served: func(string, int) {}}
	return w
}

// inBubble runs a test with a clock that advances only while everything waits.
func inBubble(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t)) })
}

// store writes the volume's manifests and its backup. It returns the keys of the packs.
func (w *world) store() (packs []string) {
	w.replica.PutManifests()
	_, packs = w.replica.Backup()
	return packs
}

// publish is store for a running server. It returns after the next poll.
func (w *world) publish() {
	time.Sleep(time.Second)
	w.store()
	time.Sleep(pollInterval)
	synctest.Wait()
}

// open follows the bucket until the test ends.
func (w *world) open() (*follow.Bucket, error) {
	log := slog.New(slog.NewTextHandler(&w.log, nil))
	chunks, remove, err := segread.OpenCache(w.t.TempDir(), chunkcache.Options{Store: w.meter, Log: log, ReadaheadMax: 4})
	if err != nil {
		w.t.Fatal(err)
	}
	views := must(logview.NewShared(remote.Cache{Chunks: chunks, Store: bucket.Plain(w.meter)}, w.memory, log))
	w.t.Cleanup(func() {
		views.Close()
		if err := remove(); err != nil {
			w.t.Error(err)
		}
	})

	o := w.follow
	o.Catalog = catalog.Options{Store: bucket.Plain(w.meter), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	o.Views, o.Log = views, log
	bucket, err := follow.Open(context.Background(), o)
	if err == nil {
		w.t.Cleanup(bucket.Close)
	}
	return bucket, err
}

// serve starts a server on a listener, and returns the function that stops it. The end of the test
// does that too.
func (w *world) serve(l net.Listener) (stop func()) {
	o := w.server
	o.Bucket, o.Log = must(w.open()), slog.New(slog.NewTextHandler(&w.log, nil))

	groups := &Groups{Members: groups.New(0), Offsets: must(groups.OpenOffsets(cmp.Or(w.stateDir, w.t.TempDir())))}
	if o.Peers.Coordinates() {
		o.Groups = groups
	}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	server := New(o)
	w.started = server
	running.Go(func() { server.Serve(ctx, l) })
	stop = func() {
		cancel()
		running.Wait()
		groups.Members.Close()
		groups.Offsets.Close()
		if text := w.log.String(); strings.Contains(text, "panic") {
			w.t.Error(text)
		}
	}
	w.t.Cleanup(stop)
	return stop
}

// start starts a server, and connects to it.
func (w *world) start() *client {
	l := pipetest.Listen()
	stop := w.serve(l)
	return (&client{t: w.t, listener: l, stopServer: stop}).another()
}

type logBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.text)
}

// client sends one request at a time. Its fields are the settings of its fetches.
type client struct {
	t          testing.TB
	listener   *pipetest.Listener
	stopServer func()
	conn       net.Conn
	id         string

	committed bool
	limit     int32
	epoch     int32
	wait      time.Duration
}

// another returns a new connection to the same server.
func (c *client) another() *client {
	return &client{t: c.t, listener: c.listener, stopServer: c.stopServer, conn: c.listener.Dial(), limit: 1 << 20, epoch: -1, wait: 500 * time.Millisecond}
}

// try sends a request in the highest version that has the names of its topics and only one group,
// unless the request has a version.
func (c *client) try(request kmsg.Request) (kmsg.Response, error) {
	all := routes()
	if i := slices.IndexFunc(all, func(r route) bool { return int16(r.Key) == request.Key() }); i >= 0 {
		withNames := map[kmsg.Key]int16{kmsg.Fetch: 12, kmsg.OffsetCommit: 9, kmsg.OffsetFetch: 7}
		request.SetVersion(cmp.Or(request.GetVersion(), withNames[all[i].Key], all[i].Max))
	}
	if _, err := c.conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.id)).AppendRequest(nil, request, 7)); err != nil {
		return nil, err
	}

	header := make([]byte, 8)
	if _, err := io.ReadFull(c.conn, header); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(header)-4)
	if _, err := io.ReadFull(c.conn, body); err != nil {
		return nil, err
	}

	response := request.ResponseKind()
	if response.IsFlexible() {
		body = body[1:]
	}
	return response, response.ReadFrom(body)
}

func ask[R kmsg.Response](c *client, request kmsg.Request) R {
	c.t.Helper()
	response, err := c.try(request)
	if err != nil {
		c.t.Fatalf("%T: %v", request, err)
	}
	return response.(R)
}

func (c *client) isolation() int8 {
	if c.committed {
		return readCommitted
	}
	return 0
}

// fetchAll fetches the partitions of a topic, from the offsets that are indexed by their numbers.
func (c *client) fetchAll(topic string, offsets ...int64) []kmsg.FetchResponseTopicPartition {
	c.t.Helper()
	request := kmsg.NewPtrFetchRequest()
	request.MaxWaitMillis, request.MaxBytes, request.IsolationLevel = int32(c.wait.Milliseconds()), 50<<20, c.isolation()
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic}}
	for number, offset := range offsets {
		p := kmsg.FetchRequestTopicPartition{Partition: int32(number), FetchOffset: offset, PartitionMaxBytes: c.limit, CurrentLeaderEpoch: c.epoch}
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, p)
	}
	return ask[*kmsg.FetchResponse](c, request).Topics[0].Partitions
}

// fetch fetches t-0.
func (c *client) fetch(offset int64) kmsg.FetchResponseTopicPartition {
	c.t.Helper()
	return c.fetchAll("t", offset)[0]
}

// decode returns the records that franz-go gives its application, and its next offset.
func (c *client) decode(p kmsg.FetchResponseTopicPartition, offset int64) ([]*kgo.Record, int64) {
	c.t.Helper()
	o := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadUncommitted()}
	if c.committed {
		o.IsolationLevel = kgo.ReadCommitted()
	}
	decoded, next := kgo.ProcessFetchPartition(o, &p, kgo.DefaultDecompressor(), nil)
	if decoded.Err != nil {
		c.t.Fatalf("the batches at offset %d: %v", offset, decoded.Err)
	}
	return decoded.Records, next
}

// consume reads t-0 until an error, or until three responses in a row are empty.
func (c *client) consume(offset int64) (records []*kgo.Record, next int64, err error) {
	c.t.Helper()
	for empty := 0; empty < 3; empty++ {
		p := c.fetch(offset)
		if p.ErrorCode != 0 {
			return records, offset, kerr.ErrorForCode(p.ErrorCode)
		}
		if len(p.RecordBatches) == 0 {
			continue
		}

		more, next := c.decode(p, offset)
		if next <= offset {
			c.t.Fatalf("the batches at offset %d lead to offset %d", offset, next)
		}
		records, offset, empty = append(records, more...), next, -1
	}
	return records, offset, nil
}

// expect checks that t-0 has consecutive offsets, and then an error or nothing.
func (c *client) expect(from, next int64, want error) {
	c.t.Helper()
	records, _, err := c.consume(from)
	if got := offsetsOf(records); !slices.Equal(got, between(from, next)) || err != want {
		c.t.Errorf("got the offsets %v and the error %v, want %d to before %d and %v", got, err, from, next, want)
	}
}

func offsetsOf(records []*kgo.Record) (offsets []int64) {
	for _, r := range records {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

func between(from, next int64) (offsets []int64) {
	for offset := from; offset < next; offset++ {
		offsets = append(offsets, offset)
	}
	return offsets
}

// listOffset asks for an offset of t-0.
func (c *client) listOffset(timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	c.t.Helper()
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = c.isolation()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp, CurrentLeaderEpoch: c.epoch}}}}
	return ask[*kmsg.ListOffsetsResponse](c, request).Topics[0].Partitions[0]
}

func (c *client) wantOffset(timestamp, want int64) {
	c.t.Helper()
	if got := c.listOffset(timestamp); got.Offset != want || got.ErrorCode != 0 {
		c.t.Errorf("the time %d has the offset %d and the error %v, want %d", timestamp, got.Offset, kerr.ErrorForCode(got.ErrorCode), want)
	}
}

// metadata describes some topics, or all.
func (c *client) metadata(names ...string) *kmsg.MetadataResponse {
	c.t.Helper()
	request := kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return ask[*kmsg.MetadataResponse](c, request)
}

func (c *client) topicNames() (names []string) {
	c.t.Helper()
	for _, t := range c.metadata().Topics {
		names = append(names, *t.Topic)
	}
	return names
}

func wantCode(t testing.TB, what string, got int16, want *kerr.Error) {
	t.Helper()
	if got != code(want) {
		t.Errorf("%s: got the error %v, want %v", what, kerr.ErrorForCode(got), want)
	}
}

package replicaseed

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

const (
	own, other = 1, 0 // node ids
	thread     = 7
	stored     = 3 // the number of segments of t-0 in the store
	otherID    = "BBBBBBBBBBBBBBBBBBBBBQ"
)

// topic is what a broker says about a topic. All its partitions are alike.
type topic struct {
	id         string
	partitions int32
	leader     int32
	replicas   []int32
	isr        []int32
	policy     string
}

// moving returns a topic that is being reassigned to the volume's broker.
func moving(partitions int32) *topic {
	return &topic{replicatest.TopicID, partitions, other, []int32{other, own}, []int32{other}, "delete"}
}

// world is a volume whose broker is being assigned t-0, which another volume has stored.
type world struct {
	*Seeder
	t      *testing.T
	store  *sim.Store
	source *replicatest.Broker
	target *replicatest.Broker
	fake   *kfake.Cluster

	segments      int // of t-0 in the store
	storeRequests atomic.Int64
	keepsLocal    atomic.Value // of string

	lock            sync.Mutex // guards the fields below
	described       map[string]*topic
	stale           map[string]*topic // what the other broker says, unless it is nil
	isFenced        bool
	rack            *string // of all brokers
	listedFor       int     // the number of responses that list the fenced broker's previous process
	deleteRetention time.Duration
	remoteStorage   bool
	requests        int // for metadata
}

func newWorld(t *testing.T) *world { return newWorldWith(t, stored) }

func newWorldWith(t *testing.T, segments int) *world {
	w := &world{t: t, store: sim.New(sim.Options{}), described: map[string]*topic{"t": moving(1)}, deleteRetention: 24 * time.Hour}
	w.keepsLocal.Store("")
	w.segments = segments
	w.source = replicatest.New(t, w.store, "source", segments)
	w.do(os.WriteFile(w.snapshot(), kafka.EmptySnapshot(), 0o644))
	w.source.Upload()
	w.source.WriteManifests()
	w.target = replicatest.Empty(t, w.store, "target")
	w.target.Open()
	w.target.Start()
	w.store.SetHook(func(context.Context, string, string) error {
		w.storeRequests.Add(1)
		return nil
	})
	var err error
	w.fake, err = kfake.NewCluster(kfake.NumBrokers(2), kfake.ClusterID(replicatest.Group))
	w.do(err)
	t.Cleanup(w.fake.Close)
	w.control(kmsg.Metadata, w.metadata)
	w.control(kmsg.DescribeConfigs, w.configs)
	w.Seeder = New(Options{
		FindOptions: FindOptions{Volume: w.target.Volume, Store: bucket.Plain(w.store), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix},
		Bootstrap:   w.fake.ListenAddrs()[other], Timeout: time.Minute, Log: slog.New(slog.DiscardHandler),
		KeepsLocal: func(string, bool) string { return w.keepsLocal.Load().(string) },
	})
	close(w.started) // the tests do the periodic work of Run themselves
	t.Cleanup(w.stop)
	return w
}

func (w *world) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// snapshot returns the path of the source's last producer snapshot.
func (w *world) snapshot() string {
	return filepath.Join(w.source.Dir, replicatest.Partition, fmt.Sprintf("%020d.snapshot", w.segments*replicatest.PerSegment))
}

// change changes what Kafka says.
func (w *world) change(do func()) {
	w.lock.Lock()
	defer w.lock.Unlock()
	do()
}

func (w *world) control(key kmsg.Key, respond func(kmsg.Request) kmsg.Response) {
	w.fake.ControlKey(int16(key), func(req kmsg.Request) (resp kmsg.Response, err error, handled bool) {
		w.fake.KeepControl()
		w.change(func() { resp = respond(req) })
		return resp, nil, true
	})
}

func (w *world) metadata(req kmsg.Request) kmsg.Response {
	w.requests++
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	resp.ControllerID = other
	resp.ClusterID = new(replicatest.Group)
	for node, address := range w.fake.ListenAddrs() {
		host, text, _ := net.SplitHostPort(address)
		port, _ := strconv.Atoi(text)
		if node == own && w.isFenced {
			port = 0 // refuses connections
		}
		if node != own || !w.isFenced || w.requests <= w.listedFor {
			resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: int32(node), Host: host, Port: int32(port), Rack: w.rack})
		}
	}
	topics := w.described
	if w.stale != nil && w.fake.CurrentNode() == other {
		topics = w.stale
	}
	asked := req.(*kmsg.MetadataRequest).Topics
	for _, t := range asked {
		if topics[*t.Topic] == nil {
			resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{Topic: t.Topic, ErrorCode: kerr.UnknownTopicOrPartition.Code})
		}
	}
	for name, t := range topics {
		if asked != nil && !slices.ContainsFunc(asked, func(one kmsg.MetadataRequestTopic) bool { return *one.Topic == name }) {
			continue
		}
		id, _ := base64.RawURLEncoding.DecodeString(t.id)
		out := kmsg.MetadataResponseTopic{Topic: &name, TopicID: [16]byte(id)}
		for i := range t.partitions {
			out.Partitions = append(out.Partitions, kmsg.MetadataResponseTopicPartition{Partition: i, Leader: t.leader, Replicas: t.replicas, ISR: t.isr})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func (w *world) configs(req kmsg.Request) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	for _, r := range req.(*kmsg.DescribeConfigsRequest).Resources {
		out := kmsg.DescribeConfigsResponseResource{ResourceName: r.ResourceName, ErrorCode: kerr.TopicAuthorizationFailed.Code}
		if policy := w.described[r.ResourceName].policy; policy != "" {
			out.ErrorCode = 0
			out.Configs = []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: "cleanup.policy", Value: &policy}, {Name: "delete.retention.ms", Value: new(fmt.Sprint(w.deleteRetention.Milliseconds()))},
				{Name: "remote.storage.enable", Value: new(fmt.Sprint(w.remoteStorage))},
			}
		}
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}

// mkdir creates a directory as the file system does.
func (w *world) mkdir(name string) disk.Dir {
	w.t.Helper()
	w.do(os.Mkdir(filepath.Join(w.target.Dir, name), 0o755))
	dir, err := disk.OpenSubdir(w.target.Root, name)
	w.do(err)
	w.t.Cleanup(func() { _ = unix.Close(dir.FD) })
	w.Created(seed.Entry{Name: name, Handle: dir.Handle}, thread)
	return dir
}

// create does what the broker does with a new replica.
func (w *world) create(name string) { w.Opening(w.t.Context(), w.mkdir(name), thread) }

// wantEmpty checks that a directory was not seeded.
func (w *world) wantEmpty(name string) {
	w.t.Helper()
	if files, err := os.ReadDir(filepath.Join(w.target.Dir, name)); err != nil || len(files) > 0 {
		w.t.Errorf("%s has %v, %v", name, files, err)
	}
}

// wantCopied checks that the last new replica is left to Kafka.
func (w *world) wantCopied(name string, why reason) {
	w.t.Helper()
	w.wantEmpty(name)
	s := w.Status()
	if n := len(s.Copies); n == 0 || s.Copies[n-1].Partition != name || s.Copies[n-1].Reason != string(why) || s.Copied[string(why)] == 0 {
		w.t.Errorf("the status is %+v; want a copy of %s with the reason %s", s, name, why)
	}
}

// wantSeeded checks that t-0 has the stored segments and the topic's id.
func (w *world) wantSeeded() {
	w.t.Helper()
	p, ok := w.target.Table.PartitionOf(replicatest.Partition)
	if s := w.Status(); !ok || s.Seeded != 1 {
		w.t.Fatalf("t-0 is not seeded: %+v", s)
	}
	if len(p.Segments()) != stored+1 || p.TopicID() != replicatest.TopicID || !w.exists("t-0/"+bucket.LeaderEpochFile) {
		w.t.Errorf("t-0 has %d segments and the topic id %q", len(p.Segments()), p.TopicID())
	}
}

// inState returns the number of entries in a directory of .tierfs.
func (w *world) inState(dir string) int {
	entries, _ := os.ReadDir(filepath.Join(w.target.Dir, ".tierfs", dir)) // it need not exist
	return len(entries)
}

// prepareAhead makes the broker create another partition first, and waits until t-0 is prepared.
func (w *world) prepareAhead() {
	w.t.Helper()
	w.change(func() { w.described["u"] = moving(1) })
	w.create("u-0")
	w.wantCopied("u-0", reasonNotStored)
	p := w.batches[0].unused[replicatest.Partition]
	<-p.done
	w.do(p.err)
	if w.exists(replicatest.Partition) {
		w.t.Fatal("the preparation is visible")
	}
}

// wantReleased waits until the references of a preparation have become tombstones.
func (w *world) wantReleased() {
	w.t.Helper()
	w.do(wait.Until(w.t.Context(), func() (bool, error) {
		return w.inState("planting") == 0 && w.inState("intents") == 0 && w.inState("tombstones") == stored, nil
	}))
}

// hang blocks the store's requests for the sidecar objects until the test ends.
func (w *world) hang() {
	w.store.SetHook(func(ctx context.Context, op, key string) error {
		if op == "get" && strings.HasSuffix(key, bucket.SidecarSuffix) {
			<-ctx.Done()
		}
		return ctx.Err()
	})
}

// leave spends the budget of a serving broker, except for a rest.
func (w *world) leave(rest time.Duration) {
	w.serving.period = 24 * time.Hour // so that nothing is refunded during the test
	now := time.Now()
	w.serving.spend(now.Add(rest-w.serving.deadline(now).Sub(now)), now)
}

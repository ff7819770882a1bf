package clusterwatch

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

const (
	interval    = time.Minute
	keepDeleted = time.Hour
)

// world is a fake cluster, a store and a watcher, on an in-memory network and with a fake clock.
type world struct {
	*Watcher
	t       *testing.T
	network kfake.VirtualNetwork
	kafka   *kfake.Cluster
	admin   *kadm.Client
	store   *sim.Store
	log     bytes.Buffer

	producer  *kgo.Client
	statePuts int // of the volume v

	cluster   string // in meta.properties
	directory string
	history   time.Duration
	suspended bool
	notOwner  error
}

// inWorld runs a test with the topic orders, an offset of the group billing, an ACL and a quota.
func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, store: sim.New(sim.Options{}), cluster: "c"}
		var err error
		w.kafka, err = kfake.NewCluster(kfake.NumBrokers(2), kfake.Ports(1, 2), kfake.ClusterID("c"), kfake.ListenFn(w.network.Listen), kfake.AllowAutoTopicCreation())
		w.do(err)
		defer w.kafka.Close()
		client, err := kgo.NewClient(kgo.SeedBrokers(w.kafka.ListenAddrs()...), kgo.Dialer(w.network.DialContext), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		w.do(err)
		defer client.Close()
		w.admin = kadm.NewClient(client)
		w.producer = client
		w.store.SetAfter(func(_ context.Context, op, key string) error {
			if op == "put" && key == bucket.ClusterStateKey("", "v") {
				w.statePuts++
			}
			return nil
		})
		w.create("orders", "1000")
		w.commit("billing", "orders", 7)
		_, err = w.admin.CreateACLs(t.Context(), ordersACL())
		w.do(err)
		_, err = w.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user"}}, Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 5}},
		}})
		w.do(err)
		w.restart()
		test(w)
	})
}

func ordersACL() *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:app").AllowHosts("*").Topics("orders").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
}

func (w *world) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// restart replaces the watcher, as a new daemon would.
func (w *world) restart() { w.Watcher = w.mount("v") }

// mount returns the watcher of a volume.
func (w *world) mount(volume string) *Watcher {
	m := New(Options{
		Bootstrap: strings.Join(w.kafka.ListenAddrs(), ","), Interval: interval, Log: slog.New(slog.NewTextHandler(&w.log, nil)),
		Identity: func() (string, string) { return w.cluster, w.directory }, LocalTopics: func() []string { return []string{"orders", "stray"} },
		Backup: &Backup{
			Store: bucket.Plain(w.store), Volume: func() string { return volume }, KeepDeleted: keepDeleted, History: func() time.Duration { return w.history },
			HistoryOf: func(string) time.Duration { return w.history },
			Suspended: func() bool { return w.suspended }, CheckOwner: func(context.Context) error { return w.notOwner },
			Clone: func() bool { return volume == "clone" }, Excluded: func(topic string) bool { return topic == "untiered" },
		},
	})
	m.client = append(m.client, kgo.Dialer(w.network.DialContext))
	return m
}

func (w *world) create(topic, retention string) {
	w.do(w.kafka.CreateTopic(topic, 2, map[string]string{"retention.ms": retention}))
}

func (w *world) commit(group, topic string, offset int64) {
	w.t.Helper()
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: topic, TopicID: w.kafka.TopicInfo(topic).TopicID, Partition: 1, At: offset, LeaderEpoch: -1, Metadata: "note"})
	w.do(w.admin.CommitAllOffsets(w.t.Context(), group, offsets))
}

// next runs a round after one interval, and returns the saved state.
func (w *world) next() *clusterstate.State {
	w.t.Helper()
	time.Sleep(interval)
	w.round(w.t.Context())
	s, err := clusterstate.Read(w.t.Context(), bucket.Plain(w.store.Clone()), "", "v")
	w.do(err)
	return s
}

// checkOrders checks that a state has the topic, the offset, the ACL and the quota of inWorld.
func (w *world) checkOrders(s *clusterstate.State, id string, deleted bool) {
	w.t.Helper()
	topic := s.Topic(id)
	if topic == nil || topic.Deleted.IsZero() == deleted || topic.Name != "orders" || topic.Partitions != 2 || topic.Replicas != 2 ||
		len(topic.Configs) != 1 || topic.Configs["retention.ms"] != "1000" || topic.Effective["cleanup.policy"] != "delete" {
		w.t.Fatalf("topic %s in %+v", id, s)
	}
	groups, acls := s.TopicGroups(id), s.TopicACLs(topic)
	if len(groups) != 1 || len(groups[0].Offsets) != 1 || groups[0].Offsets[0].Offset != 7 || groups[0].Offsets[0].Metadata != "note" {
		w.t.Errorf("groups: %+v", s.Groups)
	}
	if len(acls) != 1 || acls[0].Operation != "READ" || len(s.Quotas) != 1 || s.Quotas[0].Values["producer_byte_rate"] != 5 {
		w.t.Errorf("ACLs: %+v, quotas: %+v", acls, s.Quotas)
	}
}

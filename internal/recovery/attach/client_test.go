package attach

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// TestClient sends each of the client's requests to an in-process cluster.
func TestClient(t *testing.T) {
	ctx := t.Context()
	server := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.AllowAutoTopicCreation()))
	defer server.Close()
	c := must(Connect(strings.Join(server.ListenAddrs(), ","), ""))
	defer c.Close()

	cluster := must(c.Describe(ctx, []string{"t"}))
	if cluster.ID == "" || len(cluster.Brokers) != 1 || len(must(c.Describe(ctx, nil)).Topics) > 0 {
		t.Fatalf("an empty cluster: %+v", cluster)
	}
	node, p := cluster.Brokers[0].Node, Partition{"t", 0}
	must(c.BrokerConfigs(ctx, node))
	must(0, c.PinLogDir(ctx, node, "/data", []Partition{p}))

	topics := []*attachplan.Topic{{Name: "t", Configs: map[string]string{retentionMs: "-1"}, Partitions: []attachplan.Partition{{Replicas: []int32{node}}}}}
	for i, want := range []error{nil, nil, ErrExists} {
		if err := must(c.CreateTopics(ctx, topics, i == 0)).Failed["t"]; !errors.Is(err, want) {
			t.Fatalf("request %d: got %v, want %v", i, err, want)
		}
	}
	if configs := must(c.TopicConfigs(ctx, []string{"t"}))["t"]; len(configs) != 1 || configs[retentionMs] != "-1" {
		t.Errorf("settings: %v", configs)
	}
	server.ControlKey(int16(kmsg.DescribeLogDirs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
		resp.Dirs = []kmsg.DescribeLogDirsResponseDir{{Dir: "/data"}}
		return resp, nil, true
	})
	if dirs := must(c.LogDirs(ctx, node)); len(dirs.Usable()) != 1 {
		t.Errorf("log directories: %v", dirs)
	}

	for range 3 {
		must(0, c.raw.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	}
	if failed := must(c.DeleteRecords(ctx, map[Partition]int64{p: 1})); len(failed) > 0 {
		t.Fatal(failed)
	}
	if got := must(c.Offsets(ctx, node, []Partition{p, {"none", 0}})); len(got) != 1 || got[p] != (Offsets{1, 3, 3}) {
		t.Errorf("offsets: %v", got)
	}

	acls := []attachplan.ACL{attachplan.ACL(allow("TRANSACTIONAL_ID", "PREFIXED", "x"))}
	must(0, c.CreateACLs(ctx, acls))
	if got := must(c.ACLs(ctx)); !slices.Equal(got, acls) {
		t.Errorf("ACLs: %v", got)
	}

	g := attachplan.Group{Name: "g"}
	offsets := []attachplan.GroupOffset{{Topic: "t", Offset: 2}}
	if got := must(c.GroupOffsets(ctx, g)); len(got) > 0 {
		t.Errorf("a new group: %v", got)
	}
	must(0, retry(ctx, func() error { return c.CommitOffsets(ctx, g, offsets) }))
	if got := must(c.GroupOffsets(ctx, g)); got[p] != 2 {
		t.Errorf("after the commit: %v", got)
	}
	member := must(kgo.NewClient(kgo.SeedBrokers(server.ListenAddrs()...), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t")))
	defer member.Close()
	must(0, member.PollFetches(ctx).Err())
	if err := c.CommitOffsets(ctx, g, offsets); !errors.Is(err, ErrGroupActive) {
		t.Errorf("with a member: %v", err)
	}
}

// A controller closes the connection at a Metadata request, as does a broker that requires SASL.
func TestClosedConnection(t *testing.T) {
	got := (&Client{bootstrap: "host:9093"}).connectError(&kgo.ErrFirstReadEOF{}).Error()
	if !strings.Contains(got, "not a controller's") || strings.Contains(got, "?") {
		t.Error(got)
	}
}

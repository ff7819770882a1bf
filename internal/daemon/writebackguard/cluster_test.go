package writebackguard

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startKafka returns the address of the only running broker, 0, of the cluster "ours".
func startKafka(t *testing.T) string {
	replicas := map[string][]int32{
		"three": {0, 1, 2}, "two": {0, 1}, "lax": {0, 1}, "secret": {0, 1}, "one": {0}, "__consumer_offsets": {0}, "moved": {1},
	}
	minInSync := map[string]string{"two": "2", "lax": "1"}
	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	t.Cleanup(fake.Close)

	fake.ControlKey(kmsg.Metadata.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := r.ResponseKind().(*kmsg.MetadataResponse)
		resp.ClusterID = new("ours")
		resp.Brokers = []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: 9}}
		for _, wanted := range r.(*kmsg.MetadataRequest).Topics {
			topic := kmsg.MetadataResponseTopic{Topic: wanted.Topic}
			switch name := *wanted.Topic; {
			case name == "denied":
				topic.ErrorCode = kerr.TopicAuthorizationFailed.Code
			case replicas[name] == nil:
				topic.ErrorCode = kerr.UnknownTopicOrPartition.Code
			default:
				topic.Partitions = []kmsg.MetadataResponseTopicPartition{{Replicas: replicas[name]}}
			}
			resp.Topics = append(resp.Topics, topic)
		}
		return resp, nil, true
	})

	fake.ControlKey(kmsg.DescribeConfigs.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := r.ResponseKind().(*kmsg.DescribeConfigsResponse)
		for _, wanted := range r.(*kmsg.DescribeConfigsRequest).Resources {
			topic := kmsg.DescribeConfigsResponseResource{ResourceName: wanted.ResourceName}
			if value, ok := minInSync[wanted.ResourceName]; ok {
				topic.Configs = []kmsg.DescribeConfigsResponseResourceConfig{{Name: "min.insync.replicas", Value: &value}}
			} else {
				topic.ErrorCode = kerr.TopicAuthorizationFailed.Code
			}
			resp.Resources = append(resp.Resources, topic)
		}
		return resp, nil, true
	})
	return fake.ListenAddrs()[0]
}

func TestObjection(t *testing.T) {
	const down, id = "127.0.0.1:9", ".0123456789abcdef0123456789abcdef"
	up := startKafka(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer silent.Close()
	hangs := silent.Addr().String()
	safe := backing.Replication{Cluster: "ours", OtherBroker: true}

	for name, c := range map[string]struct {
		servers, cluster, dirs string
		saved                  backing.Replication
		want                   string
	}{
		"replicated":             {up, "ours", "two-0 three-0", backing.Replication{}, ""},
		"two, one may be alone":  {up, "ours", "two-0 lax-0", safe, "lax-0"},
		"two, settings denied":   {up, "ours", "two-0 secret-0", safe, "secret-0"},
		"one server is down":     {down + "," + up, "ours", "two-0", backing.Replication{}, ""},
		"one server hangs":       {hangs + "," + up, "ours", "two-0", backing.Replication{}, ""},
		"single broker":          {up, "ours", "", backing.Replication{}, "no other broker"},
		"single replica":         {up, "ours", "two-0 one-0", safe, "one-0"},
		"internal topic":         {up, "ours", "two-0 __consumer_offsets-0", safe, "__consumer_offsets-0"},
		"future replica":         {up, "ours", "two-0 one-0" + id + "-future", safe, "one-0"},
		"no permission":          {up, "ours", "two-0 denied-0", safe, "denied-0"},
		"not live":               {up, "ours", "two-0 __cluster_metadata-0 one-0" + id + "-stray one-0" + id + "-delete moved-0 gone-0", safe, ""},
		"another cluster":        {up, "theirs", "two-0", backing.Replication{}, "another cluster"},
		"nothing saved":          {down, "ours", "two-0", backing.Replication{}, "no broker has responded"},
		"saved":                  {down, "ours", "two-0", safe, ""},
		"saved, and Kafka hangs": {hangs, "ours", "two-0", safe, ""},
		"saved elsewhere":        {down, "theirs", "two-0", safe, "not known to have another broker"},
		"saved single replica":   {down, "ours", "one-0", backing.Replication{Cluster: "ours", OtherBroker: true, Unreplicated: "one-0"}, "one-0"},
		"saved is outdated":      {up, "ours", "two-0", backing.Replication{Cluster: "ours", OtherBroker: true, Unreplicated: "two-0"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, name := range append(strings.Fields(c.dirs), backing.StateDir) {
				must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
			}
			saved, err := json.Marshal(c.saved)
			must(t, err)
			must(t, os.WriteFile(filepath.Join(dir, backing.StateDir, backing.ReplicationFile), saved, 0o600))
			must(t, os.WriteFile(filepath.Join(dir, "meta.properties"), fmt.Appendf(nil, "node.id=0\ncluster.id=%s\n", c.cluster), 0o644))
			root, err := os.Open(dir)
			must(t, err)
			defer root.Close()
			broker, err := layout.Find(layout.Kafka, 0)
			must(t, err)

			began := time.Now()
			cluster := &Cluster{Kafka: kafkaclient.ReplicaReader{Bootstrap: c.servers}, Root: int(root.Fd())}
			got := cluster.Objection(t.Context(), broker)
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if took := time.Since(began); took > 2*mountTimeout {
				t.Errorf("the mount waited for %v", took)
			}
		})
	}
}

func TestStatus(t *testing.T) {
	for name, c := range map[string]struct {
		all, inSync []int32
		minInSync   int
		want        status
	}{
		"healthy":                            {[]int32{0, 1, 2}, []int32{0, 1, 2}, 0, replicated},
		"catching up":                        {[]int32{0, 1, 2}, []int32{1, 2}, 0, replicated},
		"one broker is down":                 {[]int32{0, 1, 2}, []int32{0, 1}, 0, marginal},
		"two brokers are down":               {[]int32{0, 1, 2}, []int32{0}, 0, alone},
		"offline":                            {[]int32{0, 1, 2}, nil, 0, alone},
		"two replicas":                       {[]int32{0, 1}, []int32{0, 1}, 1, fragile},
		"two required replicas":              {[]int32{0, 1}, []int32{0, 1}, 2, replicated},
		"one of two required replicas":       {[]int32{0, 1}, []int32{0}, 2, alone},
		"source of a single replica's move":  {[]int32{1, 0}, []int32{0}, 2, alone},
		"target of a single replica's move":  {[]int32{0, 1}, []int32{1}, 2, marginal},
		"a single replica that becomes more": {[]int32{0, 1, 2}, []int32{0}, 0, alone},
	} {
		r := report{Assignments: kafkaclient.Assignments{
			Partitions: map[string]kafkaclient.Replicas{"t-0": {All: c.all, InSync: c.inSync}},
			MinInSync:  map[string]int{"t": c.minInSync},
		}}
		if got := r.of(layout.Partition{Topic: "t", Number: "0"}); got != c.want {
			t.Errorf("%s: the status is %d, want %d", name, got, c.want)
		}
	}
}

package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// newNode is the node id of a broker that joins a largeCluster.
const newNode = 0

// join mounts the empty log directory of a new broker.
func (c *largeCluster) join(ctx context.Context, settings string) (*volume, error) {
	dir, err := os.MkdirTemp(c.root, "joining-")
	if err != nil {
		return nil, err
	}
	meta := fmt.Appendf(nil, "version=1\ncluster.id=%s\nnode.id=%d\n", catalogtest.Cluster, newNode)
	if err := os.WriteFile(filepath.Join(dir, bucket.MetaFile), meta, 0o644); err != nil {
		return nil, err
	}
	v := &volume{backingDir: dir}
	err = v.mount(ctx, c.bench, c.store, `layout = "kafka"`, settings)
	if err == nil {
		err = awaitPage(ctx, v.d, "/api/status", func(s status.Status) bool { return s.Shared.Group != "" })
	}
	if err != nil {
		return nil, joined(err, v.unmount())
	}
	return v, nil
}

// awaitPage polls a JSON route of the status page.
func awaitPage[T any](ctx context.Context, d *daemon.Daemon, route string, done func(T) bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+d.Admin()+route, nil)
	if err != nil {
		return err
	}
	err = until(ctx, 200*time.Millisecond, func() (bool, error) {
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return false, err
		}
		defer resp.Body.Close()
		var page T
		err = json.NewDecoder(resp.Body).Decode(&page)
		return done(page), err
	})
	if err != nil {
		return fmt.Errorf("%s: %w; tierfs' last lines:\n%s", route, err, d.Log().Tail(10))
	}
	return nil
}

// idleDaemonRows measures a daemon without partitions until it has noticed an unmounted volume, and
// then while its status page shows the cluster.
func (c *largeCluster) idleDaemonRows(ctx context.Context) (_ []row, err error) {
	gone := c.volumes[len(c.volumes)-1]
	gone.Unmount()
	defer gone.Claim(0)
	var requests atomic.Int64
	c.bucket.SetHook(func(_ context.Context, _, key string) error {
		ofOthers := key == catalogtest.Prefix+"/" || strings.Contains(key, "broker-") || strings.Contains(key, "_events")
		if ofOthers && !strings.Contains(key, bucket.TailIndexPrefix) { // the backup reads the indexes
			requests.Add(1)
		}
		return nil
	})
	defer c.bucket.SetHook(nil)
	v, err := c.join(ctx, "[backup]\nenabled = true\n[housekeeping]\ninterval = \"3 s\"\n")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	err = awaitPage(ctx, v.d, "/api/status", func(s status.Status) bool {
		return slices.ContainsFunc(s.SilentVolumes, func(v status.SilentVolume) bool { return v.Name == gone.Name })
	})
	if err != nil {
		return nil, err
	}
	previous := int64(-1)
	err = until(ctx, time.Second, func() (bool, error) { // a count of the pinned bytes may follow
		settled := requests.Load() == previous
		previous = requests.Load()
		return settled, nil
	})
	idle, errIdle := memoryOf(v.d, daemon.Serves, "VmHWM")
	if err = joined(err, errIdle); err != nil {
		return nil, err
	}
	err = awaitPage(ctx, v.d, "/api/cluster", func(view map[string]any) bool { return view["deleted_topics_read"] != nil })
	viewed, errViewed := memoryOf(v.d, daemon.Serves, "VmHWM")
	return []row{
		{what: "noticing an unmounted volume", unit: "requests", goal: "500", lefts: []float64{float64(previous)}},
		{what: "peak RSS of a daemon without partitions", unit: "MiB", goal: "150 MiB", lefts: []float64{idle}},
		{what: "the same with its status page open", unit: "MiB", goal: "150 MiB", lefts: []float64{viewed}},
	}, joined(err, errViewed)
}

// seedingRows measures how long a broker waits for new replicas. The benchmark takes the broker's place.
func (c *largeCluster) seedingRows(ctx context.Context) ([]row, error) {
	one := row{what: "automatic seeding of one partition", unit: "s", goal: "3 s"}
	many := row{what: fmt.Sprintf("automatic seeding of %d partitions", catalogtest.LargePartitions), unit: "s"}
	inTime := row{what: many.what, unit: "seeded within the timeout"}
	for range c.rounds {
		took, seeded, err := c.seed(ctx, 1)
		if err != nil {
			return nil, err
		}
		if seeded == 0 {
			one.invalid = "the partition was not seeded"
		}
		one.lefts = append(one.lefts, took.Seconds())
		took, seeded, err = c.seed(ctx, catalogtest.LargePartitions)
		if err != nil {
			return nil, err
		}
		many.lefts = append(many.lefts, took.Seconds())
		inTime.lefts = append(inTime.lefts, float64(seeded))
	}
	return []row{one, many, inTime}, nil
}

// seed moves the first partitions of a topic to a new broker.
func (c *largeCluster) seed(ctx context.Context, partitions int32) (took time.Duration, seeded int, err error) {
	topic, id := catalogtest.LargeTopic(1)
	fake, err := startReassignment(topic, id, partitions)
	if err != nil {
		return 0, 0, err
	}
	defer fake.Close()
	v, err := c.join(ctx, fmt.Sprintf("[kafka]\nbootstrap_servers = %q\n", fake.ListenAddrs()[0]))
	if err != nil {
		return 0, 0, err
	}
	defer func() {
		s, errStatus := v.d.Status(ctx)
		err = joined(joined(err, errStatus), v.unmount())
		if err == nil {
			err = c.forget(ctx, s.Volume)
		}
	}()
	lock, err := os.Create(filepath.Join(v.backingDir, ".lock")) // a running broker has it open
	if err != nil {
		return 0, 0, err
	}
	defer lock.Close()
	runtime.LockOSThread() // the mount seeds a directory only for the thread that has created it
	defer runtime.UnlockOSThread()
	began := time.Now()
	for number := range partitions {
		dir := filepath.Join(v.backingDir, fmt.Sprint(topic, "-", number))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return 0, 0, err
		}
		if _, err := os.Stat(filepath.Join(dir, bucket.LeaderEpochFile)); err == nil {
			seeded++
		}
	}
	return time.Since(began), seeded, nil
}

// forget deletes the keys of a volume, so that the cluster has its original size again.
func (c *largeCluster) forget(ctx context.Context, volume string) error {
	page, err := c.bucket.List(ctx, bucket.JoinKey(catalogtest.Prefix, volume)+"/", "", objstore.ListOptions{})
	for _, o := range page.Objects {
		err = joined(err, c.bucket.Delete(ctx, o.Key))
	}
	return err
}

// startReassignment imitates a Kafka cluster with one topic, which is moving to newNode.
func startReassignment(topic, id string, partitions int32) (*kfake.Cluster, error) {
	rawID, err := base64.RawURLEncoding.DecodeString(id)
	if err != nil {
		return nil, err
	}
	fake, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.ClusterID(catalogtest.Cluster), kfake.SeedTopics(partitions, topic))
	if err != nil {
		return nil, err
	}
	var brokers []kmsg.MetadataResponseBroker
	for node, address := range fake.ListenAddrs() {
		host, digits, _ := net.SplitHostPort(address) // the address is a listener's
		port, _ := strconv.Atoi(digits)
		brokers = append(brokers, kmsg.MetadataResponseBroker{NodeID: int32(node), Host: host, Port: int32(port)})
	}
	moving := kmsg.MetadataResponseTopic{Topic: &topic, TopicID: [16]byte(rawID)}
	for number := range partitions {
		moving.Partitions = append(moving.Partitions, kmsg.MetadataResponseTopicPartition{Partition: number, Leader: 1, Replicas: []int32{1, newNode}, ISR: []int32{1}})
	}
	fake.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.ClusterID = new(catalogtest.Cluster)
		resp.Brokers = brokers
		resp.Topics = []kmsg.MetadataResponseTopic{moving}
		return resp, nil, true
	})
	return fake, nil
}

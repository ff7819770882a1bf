package attach

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const targetID = "T"

// fakeCluster models a Kafka cluster on tierfs mounts. Like a real broker, it opens the directory
// of a new replica some time after the topic is created, and makes an empty one if there is none.
type fakeCluster struct {
	bucket *catalogtest.Bucket

	mu        sync.Mutex
	brokers   []Broker
	mounts    []*fakeMount
	topics    map[string]*fakeTopic
	topicIDs  map[string]string
	pins      map[replica]string
	acls      []attachplan.ACL
	groups    map[string]map[Partition]int64
	members   map[string]bool // groups that have members
	producers []string        // transactional ids
	settings  map[string]string
	defaults  map[string]string             // of topic settings, as the controller reports them
	unknown   string                        // a topic setting that this version of Kafka does not know
	policy    func(*attachplan.Topic) error // refuses a topic; may be nil
	rate      float64                       // controller_mutation_rate; 0 for none
	quotaFree time.Time                     // when the quota admits the next topic
	noACLs    bool
	describes func(topic string) bool            // the principal's permission; nil for all topics
	fault     func(call string, done bool) error // called before and after each call; may be nil
	beforeNew func()                             // called before topics are created; may be nil
}

type fakeTopic struct {
	configs  map[string]string
	replicas [][]int32
	logs     map[replica]*Offsets
	lag      int // how many more metadata responses omit the topic
}

type fakeMount struct {
	c    *fakeCluster
	info Mount
	dirs map[string]*fakeDir

	offline, cordoned bool
}

type fakeDir struct {
	plan       *attachplan.Plan
	start, end int64
	opened     bool
}

// newCluster returns a cluster with one broker for each number, which is that of its mounts.
func newCluster(t *testing.T, logDirs ...int) *fakeCluster {
	c := &fakeCluster{
		bucket: catalogtest.New(t), topics: map[string]*fakeTopic{}, pins: map[replica]string{},
		groups: map[string]map[Partition]int64{}, members: map[string]bool{},
		settings: map[string]string{"log.cleaner.delete.retention.ms": "5", "log.flush.interval.ms": "", "log.flush.scheduler.interval.ms": "1"},
	}
	for i, n := range logDirs {
		node := int32(i + 11)
		c.brokers = append(c.brokers, Broker{Node: node})
		for range n {
			name := fmt.Sprint("target", len(c.mounts))
			volume := c.bucket.Replica(name, int(node), 0)
			volume.Owner.Broker = fmt.Sprintf("cluster.id=%s node.id=%d", targetID, node)
			volume.Claim(0)
			m := &fakeMount{c: c, dirs: map[string]*fakeDir{}}
			m.info = Mount{m, "/nonexistent/" + name, targetID, node, "s3://bucket/target", name}
			c.mounts = append(c.mounts, m)
		}
	}
	return c
}

func (c *fakeCluster) target() Target {
	// The prefixes differ only in the URL, because the test buckets all have the same.
	return Target{Kafka: c, Stores: []Store{{bucket.Plain(c.bucket), "s3://bucket/target", catalogtest.Prefix, catalogtest.Prefix}}}
}

func (c *fakeCluster) allMounts() (mounts []Mount) {
	for _, m := range c.mounts {
		mounts = append(mounts, m.info)
	}
	return mounts
}

func (c *fakeCluster) call(ctx context.Context, name string, do func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	check := func(done bool) (err error) {
		if c.fault != nil {
			err = c.fault(name, done)
		}
		return errors.Join(err, ctx.Err())
	}
	if err := check(false); err != nil {
		return err
	}
	return errors.Join(do(), check(true))
}

func (c *fakeCluster) addTopic(name string, configs map[string]string, replicas ...[]int32) {
	c.topics[name] = &fakeTopic{maps.Clone(configs), replicas, map[replica]*Offsets{}, 0}
}

// load returns the log of a replica, and opens its directory if the broker has not yet done so.
func (c *fakeCluster) load(p Partition, node int32) *Offsets {
	key, logs := replica{p.String(), node}, c.topics[p.Topic].logs
	if logs[key] == nil {
		logs[key] = &Offsets{}
		i := slices.IndexFunc(c.mounts, func(m *fakeMount) bool {
			return m.info.Node == node && (c.pins[key] == "" || c.pins[key] == m.info.Path)
		})
		if d := c.mounts[i].dirs[key.dir]; d != nil {
			d.opened, logs[key] = true, &Offsets{Start: d.start, End: d.end}
		}
	}
	return logs[key]
}

// unused returns the directories that no broker has opened.
func (c *fakeCluster) unused() (names []string) {
	for _, m := range c.mounts {
		for name, d := range m.dirs {
			if !d.opened {
				names = append(names, m.info.Path+"/"+name)
			}
		}
	}
	return names
}

func (c *fakeCluster) Describe(ctx context.Context, topics []string) (*Cluster, error) {
	out := &Cluster{ID: targetID, Topics: map[string][]Replicas{}, TopicIDs: c.topicIDs}
	return out, c.call(ctx, "Describe", func() error {
		out.Brokers = c.brokers
		isHidden := func(name string) bool { return c.describes != nil && !c.describes(name) }
		if slices.ContainsFunc(topics, isHidden) {
			return kerr.TopicAuthorizationFailed
		}
		for name, t := range c.topics {
			if isHidden(name) {
				continue
			}
			if t.lag > 0 {
				t.lag--
				continue
			}
			for _, nodes := range t.replicas {
				if topics == nil || slices.Contains(topics, name) {
					out.Topics[name] = append(out.Topics[name], Replicas{nodes[0], nodes, nodes})
				}
			}
		}
		return nil
	})
}

func (c *fakeCluster) BrokerConfigs(ctx context.Context, _ int32) (map[string]string, error) {
	return c.settings, c.call(ctx, "BrokerConfigs", func() error { return nil })
}

func (c *fakeCluster) TopicConfigs(ctx context.Context, topics []string) (map[string]map[string]string, error) {
	out := map[string]map[string]string{}
	return out, c.call(ctx, "TopicConfigs", func() error {
		for _, name := range topics {
			out[name] = c.topics[name].configs
		}
		return nil
	})
}

func (c *fakeCluster) CreateTopics(ctx context.Context, topics []*attachplan.Topic, validateOnly bool) (Creation, error) {
	failed := map[string]error{}
	return Creation{failed, c.defaults}, c.call(ctx, "CreateTopics", func() error {
		if !validateOnly && c.beforeNew != nil {
			c.beforeNew()
		}
		for _, t := range topics {
			switch {
			case c.topics[t.Name] != nil:
				failed[t.Name] = ErrExists
			case t.Configs[c.unknown] != "":
				failed[t.Name] = errors.New("INVALID_CONFIG: Unknown topic config name: " + c.unknown)
			case c.policy != nil && c.policy(t) != nil:
				failed[t.Name] = c.policy(t)
			case c.throttles(t):
				failed[t.Name] = ErrThrottled
			case !validateOnly:
				var replicas [][]int32
				for _, p := range t.Partitions {
					replicas = append(replicas, p.Replicas)
				}
				c.addTopic(t.Name, t.Configs, replicas...)
			}
		}
		return nil
	})
}

// throttles applies the quota, which Kafka also charges for a topic that it only validates.
func (c *fakeCluster) throttles(t *attachplan.Topic) bool {
	if time.Now().Before(c.quotaFree) {
		return true
	}
	if c.rate > 0 {
		c.quotaFree = time.Now().Add(time.Duration(float64(len(t.Partitions)) / c.rate * float64(time.Second)))
	}
	return false
}

func (c *fakeCluster) LogDirs(ctx context.Context, node int32) (dirs kafkaclient.LogDirs, _ error) {
	for _, m := range c.mounts {
		if m.info.Node == node {
			dirs = append(dirs, kafkaclient.LogDir{Path: m.info.Path, Offline: m.offline, Cordoned: m.cordoned})
		}
	}
	if dirs == nil { // the broker is not on tierfs
		dirs = kafkaclient.LogDirs{{Path: "/plain"}}
	}
	return dirs, c.call(ctx, "LogDirs", func() error { return nil })
}

func (c *fakeCluster) PinLogDir(ctx context.Context, node int32, dir string, partitions []Partition) error {
	return c.call(ctx, "PinLogDir", func() error {
		for _, p := range partitions {
			c.pins[replica{p.String(), node}] = dir
		}
		return nil
	})
}

func (c *fakeCluster) Offsets(ctx context.Context, node int32, partitions []Partition) (map[Partition]Offsets, error) {
	out := map[Partition]Offsets{}
	return out, c.call(ctx, "Offsets", func() error {
		for _, p := range partitions {
			loaded := c.topics[p.Topic].logs[replica{p.String(), node}] != nil
			if log := c.load(p, node); loaded {
				out[p] = Offsets{log.Start, log.End, log.End}
			}
		}
		return nil
	})
}

func (c *fakeCluster) DeleteRecords(ctx context.Context, before map[Partition]int64) (map[Partition]error, error) {
	return nil, c.call(ctx, "DeleteRecords", func() error {
		for p, offset := range before {
			for _, node := range c.topics[p.Topic].replicas[p.Number] {
				log := c.load(p, node)
				log.Start = max(log.Start, offset)
			}
		}
		return nil
	})
}

func (c *fakeCluster) ACLs(ctx context.Context) ([]attachplan.ACL, error) {
	if c.noACLs {
		return nil, ErrNoAuthorizer
	}
	return c.acls, c.call(ctx, "ACLs", func() error { return nil })
}

func (c *fakeCluster) ClientNames(ctx context.Context) (names map[string][]string, err error) {
	err = c.call(ctx, "ClientNames", func() error {
		names = map[string][]string{groupResource: slices.Collect(maps.Keys(c.groups)), transactionResource: c.producers}
		return nil
	})
	return names, err
}

func (c *fakeCluster) CreateACLs(ctx context.Context, acls []attachplan.ACL) error {
	return c.call(ctx, "CreateACLs", func() error {
		for _, acl := range acls {
			if !slices.Contains(c.acls, acl) {
				c.acls = append(c.acls, acl)
			}
		}
		return nil
	})
}

func (c *fakeCluster) ActiveGroups(context.Context) (map[string]bool, error) { return c.members, nil }

func (c *fakeCluster) GroupOffsets(ctx context.Context, group attachplan.Group) (map[Partition]int64, error) {
	out := map[Partition]int64{}
	return out, c.call(ctx, "GroupOffsets", func() error {
		maps.Copy(out, c.groups[group.Name])
		return nil
	})
}

func (c *fakeCluster) CommitOffsets(ctx context.Context, g attachplan.Group, offsets []attachplan.GroupOffset) error {
	group := g.Name
	return c.call(ctx, "CommitOffsets", func() error {
		if c.members[group] {
			return ErrGroupActive
		}
		if c.groups[group] == nil {
			c.groups[group] = map[Partition]int64{}
		}
		for _, o := range offsets {
			c.groups[group][Partition{o.Topic, o.Partition}] = o.Offset
		}
		return nil
	})
}

func (c *fakeCluster) AddGroupConfigs(context.Context, attachplan.Group) error {
	return errors.ErrUnsupported // see shareTarget
}

// confirm makes the store agree with the mount's directories of a plan.
func (m *fakeMount) confirm(ctx context.Context, plan *attachplan.Plan) error {
	c := &attachplan.Confirmation{Plan: plan, Cluster: targetID, Node: m.info.Node, LogDir: m.info.Path}
	for name, d := range m.dirs {
		if d.plan.ID == plan.ID {
			c.Partitions = append(c.Partitions, attachplan.Confirmed{Name: name, Start: d.start, End: d.end})
		}
	}
	ctx = context.WithoutCancel(ctx)
	if len(c.Partitions) == 0 {
		return attachplan.Delete(ctx, m.c.bucket, catalogtest.Prefix, m.info.Volume, plan.ID)
	}
	return attachplan.Write(ctx, bucket.Plain(m.c.bucket), catalogtest.Prefix, m.info.Volume, c)
}

// PrepareAttach assumes batches of two records, so an odd log start offset is inside a batch.
func (m *fakeMount) PrepareAttach(ctx context.Context, request admin.AttachRequest, _ func(admin.Progress)) (result admin.AttachResult, _ error) {
	plan := must(attachplan.Parse(request.Plan))
	err := m.c.call(ctx, "PrepareAttach", func() error {
		result.Confirmed = true
		for _, e := range plan.ForNode(m.info.Node) {
			one := admin.AttachedPartition{Partition: e.Dir()}
			switch d := m.dirs[e.Dir()]; {
			case !slices.Contains(request.Partitions, e.Dir()):
				continue
			case d == nil:
				m.dirs[e.Dir()] = &fakeDir{plan: plan, start: e.Partition.Start &^ 1, end: e.Partition.AttachedEnd()}
			case d.plan.ID != plan.ID:
				one.Refused, result.Confirmed = "the directory exists", false
			}
			result.Partitions = append(result.Partitions, one)
		}
		return m.confirm(ctx, plan)
	})
	return result, err
}

func (m *fakeMount) DiscardAttach(ctx context.Context, content json.RawMessage) (admin.AttachResult, error) {
	plan := must(attachplan.Parse(content))
	return admin.AttachResult{}, m.c.call(ctx, "DiscardAttach", func() error {
		maps.DeleteFunc(m.dirs, func(_ string, d *fakeDir) bool { return d.plan.ID == plan.ID && !d.opened })
		return m.confirm(ctx, plan)
	})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

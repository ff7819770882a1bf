package daemon

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/broker/kafkaconf"
	"github.com/tierfs/tierfs/internal/mount/health"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/upload"
)

var _ admin.Viewer = (*daemon)(nil)

// requests returns the totals of store requests since the daemon started.
func (d *daemon) requests() admin.Requests {
	t := d.metrics.Store.Totals()
	return admin.Requests{
		Since: d.startTime, Put: t.Put, Get: t.Get, Head: t.Head, Delete: t.Delete, List: t.List, Sent: t.Sent, Received: t.Received,
	}
}

// recordHistory adds a sample to the history at each history.Every, and logs the tiering activity,
// until ctx ends.
func (d *daemon) recordHistory(ctx context.Context) {
	tick := time.NewTicker(health.HistoryInterval)
	defer tick.Stop()
	moved := activityLog{log: d.log, logged: time.Now()}
	for {
		moved.observe(d.metrics.Moved(), time.Now())
		totals := d.requests()
		cache := d.cache.Stats()
		d.history.Add(admin.Sample{
			At: time.Now(), Sent: totals.Sent, Received: totals.Received, Hits: int64(cache.Hits), Misses: int64(cache.Misses),
			FailedReads: d.server.ReadFailures().Reads, DiskUsed: d.disk().Used,
		}, totals)
		select {
		case <-ctx.Done():
			moved.write(d.metrics.Moved(), time.Now())
			return
		case <-tick.C:
		}
	}
}

// hostAndBroker returns the host name and the broker's ID. Either is empty if it is unknown.
func (d *daemon) hostAndBroker() (host, broker string) {
	host, _ = os.Hostname() // empty after an error
	about := kafkaconf.Properties(layout.About(func(name string) ([]byte, error) { return durable.ReadFile(d.source.FD, name, 4<<10) }))
	return host, cmp.Or(about["node.id"], about["broker.id"])
}

// History implements admin.Viewer.
func (d *daemon) History() admin.History { return d.history.Samples() }

// Partitions implements admin.Viewer.
func (d *daemon) Partitions(topic string) []admin.Partition {
	list := []admin.Partition{}
	for _, p := range d.background.Partitions(topic) {
		list = append(list, partitionLine(p))
	}
	return list
}

// PartitionList serves `tierfs ls` on a mount or a topic.
func (d *daemon) PartitionList() admin.PartitionList {
	list := admin.PartitionList{Unread: int64(d.volume.Unread())}
	for _, p := range d.background.AllPartitions() {
		list.Partitions = append(list.Partitions, admin.TopicPartition{Topic: p.Name, Partition: partitionLine(p)})
	}
	return list
}

func partitionLine(p upload.PartitionStatus) admin.Partition {
	line := admin.Partition{Path: p.Path, LocalBytes: p.Local, UploadedBytes: p.Uploaded, RemoteBytes: p.Remote, LagBytes: p.LagBytes}
	for _, n := range p.Segments {
		line.Segments += n
	}
	return line
}

// topicList converts the topics for the status.
func (d *daemon) topicList(topics []upload.Topic) []admin.Topic {
	cached := d.cachedBytes()
	list := make([]admin.Topic, 0, len(topics))
	for _, t := range topics {
		list = append(list, admin.Topic{
			Name: t.Name, Partitions: t.Partitions, Segments: t.Segments, LocalBytes: t.Local, RemoteBytes: t.Remote, LagBytes: t.LagBytes, Why: string(t.Why),
			UploadedBytes: t.Uploaded, StoredBytes: t.Stored, CachedBytes: cached[t.Name], OldestLocal: encodable(t.Oldest), Rule: d.rules.Text(t.Name),
		})
	}
	return list
}

// encodable returns t, or the zero time (unknown) if JSON cannot encode it. Every time that derives
// from a record or a file must pass through it: a producer that sends microseconds for milliseconds
// makes a year of five digits, and one such time fails the whole response.
func encodable(t time.Time) time.Time {
	if _, err := t.MarshalJSON(); err != nil {
		return time.Time{}
	}
	return t
}

// incarnationFrom and incarnationTo delimit the partition's incarnation in a key, counted from the
// end of the key. The incarnation is followed by the base offset, the upload id and a suffix.
const (
	incarnationFrom = len("/00000000000000000000-0000000000000000.log") + 32
	incarnationTo   = incarnationFrom - 32
)

// The key of a shared object has no incarnation. Its partition is followed by sharedTail bytes: the
// base offset, a hash, the upload id and a suffix.
const (
	sharedTail  = len("/00000000000000000000-/0000000000000000.log") + 32
	readableKey = 160 // the cache reports this many trailing bytes of a key
)

// unreadable matches the characters of a key that the cache reports as an underscore.
var unreadable = regexp.MustCompile(`[^A-Za-z0-9._-]`)

// cachedBytes returns the number of cached bytes by topic. It cannot distinguish shared partitions
// whose names end in the same 85 characters.
func (d *daemon) cachedBytes() map[string]int64 {
	own := d.volume.IncarnationTopics()
	shared := map[string]string{}
	cached := map[string]int64{}
	for prefix, topic := range d.volume.SharedTopics() {
		shared[unreadable.ReplaceAllString(prefix[max(0, len(prefix)+sharedTail-readableKey):], "_")] = topic
	}
	d.cache.Usage(func(readable string, bytes int64) {
		if n := len(readable); n >= max(incarnationFrom, sharedTail) {
			cached[cmp.Or(own[readable[n-incarnationFrom:n-incarnationTo]], shared[readable[:n-sharedTail]])] += bytes
		}
	})
	return cached
}

// keptBy returns the rule that keeps a segment local. The values are released, and [health.ReasonLabel]
// has the text for display.
func keptBy(s *upload.Stay) string {
	switch {
	case s.Recalled:
		return health.ReasonRehydrated
	case s.TopicUnknown:
		return string(upload.ReasonTopicUnknown)
	case s.Size == upload.Unlimited && s.Until.IsZero():
		return "retention: until the disk is full"
	case s.Size == upload.Unlimited:
		return "retention: age"
	case s.Until.IsZero():
		return fmt.Sprintf("retention: until its partition has %s", human.Size(s.Size))
	default:
		return fmt.Sprintf("retention: age, or until its partition has %s", human.Size(s.Size))
	}
}

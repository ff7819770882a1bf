package main

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	consumedRecords = 384 << 10 // of 1 KiB: six segments, and a little more
	seeks           = 3         // of a round, each into another segment
)

// consumerTopic is the topic of one side. Between rounds, no cache has any of it.
type consumerTopic struct {
	broker sharedBroker
	dir    *logDir
	name   string
}

// coldConsumerRows compares consumers of an evicted topic with those of a local topic in the same mount.
func coldConsumerRows(ctx context.Context, b bench) ([]row, error) {
	return b.withLinkedMounts(ctx, []*logDir{b.mount()}, func(broker sharedBroker, mounts []*logDir, link *proxy.Link) ([]row, error) {
		cold := consumerTopic{broker, mounts[0], "cold"}
		local := consumerTopic{broker, mounts[0], "local"}
		if err := fillTopics(ctx, cold, local); err != nil {
			return nil, err
		}
		usualSpeed().apply(link)
		if err := b.warmUp(ctx, broker.Rig, local.consume); err != nil {
			return nil, err
		}
		if err := local.makeCold(ctx); err != nil {
			return nil, err
		}
		rows, err := compareFirst(ctx, b.rounds, "Consumer, from offset 0", "MiB/s",
			cold.side("evicted", cold.consume), local.side("local", local.consume))
		if err != nil {
			return nil, err
		}
		rows[0].goal = "0.8"
		more, err := compareFirst(ctx, b.rounds, "First record after a seek", "ms",
			cold.side("evicted", cold.seek), local.side("local", local.seek))
		return append(rows, more...), err
	})
}

// withBothVersions is withLinkedMounts for a mount of this version and one of the last release.
func (b bench) withBothVersions(ctx context.Context, rows func(sharedBroker, []*logDir, *proxy.Link) ([]row, error)) ([]row, error) {
	old, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}
	return b.withLinkedMounts(ctx, []*logDir{b.mount(), old.mount()}, rows)
}

// withLinkedMounts starts a broker on mounts whose buckets are behind the same link.
func (b bench) withLinkedMounts(ctx context.Context, mounts []*logDir, rows func(sharedBroker, []*logDir, *proxy.Link) ([]row, error)) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	for _, m := range mounts {
		bucket, err := server.MakeBucket(ctx)
		if err != nil {
			return nil, err
		}
		m.store = (&s3Server{server.Server, bucket}).at(link.Endpoint)
	}
	return b.withSharedBroker(ctx, mounts, func(broker sharedBroker) ([]row, error) {
		return rows(broker, mounts, link)
	})
}

// fillTopics creates and fills the topics, and evicts those that are tiered.
func fillTopics(ctx context.Context, topics ...consumerTopic) error {
	for _, t := range topics {
		if err := t.broker.create(ctx, t.dir, t.name, "min=1024", "max=1024"); err != nil {
			return err
		}
		records := fmt.Sprint("records=", consumedRecords)
		if _, err := t.broker.Do(ctx, "produce", "topic="+t.name, records, "batch=262144"); err != nil {
			return err
		}
	}
	if err := rig.Checkpointed(ctx, topics[0].dir.path); err != nil { // the broker writes those of all directories together
		return err
	}
	for _, t := range topics {
		if strings.HasPrefix(t.name, "local") {
			continue
		}
		if _, err := t.dir.d.Do(ctx, "evict", "--all", "--topic", t.name, t.dir.path); err != nil {
			return err
		}
		if err := t.makeCold(ctx); err != nil {
			return err
		}
	}
	return nil
}

// side measures, and then empties the caches again.
func (t consumerTopic) side(name string, measure func(context.Context) (float64, error)) side {
	return side{name: name, run: func(ctx context.Context) (float64, error) {
		v, err := measure(ctx)
		return v, joined(err, t.makeCold(ctx))
	}}
}

// makeCold empties the chunk cache, and drops the topic from the page caches of the mount and of
// its backing directory.
func (t consumerTopic) makeCold(ctx context.Context) error {
	if t.dir.d != nil {
		if err := dropCaches(ctx, t.dir.d); err != nil {
			return err
		}
	}

	for _, root := range []string{t.dir.path, cmp.Or(t.dir.backingDir, t.dir.path)} {
		paths, err := filepath.Glob(filepath.Join(root, t.name+"-[0-9]*", "*.log"))
		for _, path := range paths {
			err = joined(err, rig.DropFile(path))
		}
		if err != nil {
			return err
		}
	}
	unix.Sync()
	return nil
}

// consume reads the whole topic, and returns MiB/s.
func (t consumerTopic) consume(ctx context.Context) (float64, error) {
	reply, err := t.consumeAll(ctx)
	return rate(reply), err
}

// consumeAll reads the whole topic, and returns the client's response.
func (t consumerTopic) consumeAll(ctx context.Context) (kafkaserver.Reply, error) {
	return consumeTopic(ctx, t.broker.Rig, t.broker.Bootstrap(), t.name, consumedRecords)
}

func (t consumerTopic) seek(ctx context.Context) (float64, error) {
	return seekTopic(ctx, t.broker.Rig, t.broker.Bootstrap(), t.name)
}

// consumeTopic reads all records of a topic from the server at an address. args are added to the
// client's request.
func consumeTopic(ctx context.Context, r *rig.Rig, address, topic string, records int, args ...string) (kafkaserver.Reply, error) {
	// The time includes closing the consumer, which waits for its last, empty fetch.
	request := []string{"bootstrap=" + address, "topic=" + topic, "compare=no", "client.fetch.max.wait.ms=1"}
	reply, err := r.Client.Do(ctx, "consume", append(request, args...)...)
	if err != nil {
		return nil, err
	}
	if reply.Int("records") != int64(records) {
		return nil, fmt.Errorf("the consumer of %s lacks records: %v", topic, reply)
	}
	return reply, nil
}

// seekTopic returns the median milliseconds to the first record, for seeks into the middle of segments
// that are too far apart for any read-ahead.
func seekTopic(ctx context.Context, r *rig.Rig, address, topic string) (float64, error) {
	const perSegment = segmentBytes >> 10
	var took []float64
	for n := range seeks {
		offset := 2*(seeks-n)*perSegment - perSegment/2
		reply, err := r.Client.Do(ctx, "first", "bootstrap="+address, "topic="+topic, "compare=no", fmt.Sprint("offset=", offset))
		if err != nil {
			return 0, err
		}
		took = append(took, float64(reply.Int("first_us"))/1000)
	}
	return median(took), nil
}

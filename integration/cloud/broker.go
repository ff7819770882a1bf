package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/config"
)

// The ids of the cluster that is lost, and of the one that attaches its topic.
const (
	firstCluster  = "Zmlyc3QtY2x1c3Rlci0wMQ"
	secondCluster = "c2Vjb25kLWNsdXN0ZXItMQ"
)

const (
	topic   = "orders"
	records = 5000 // of about 4 KB each, which fill four segments
	// brokerBytes is the announced limit of the mounts' uploads. The backup uploads a record before
	// its segment is sealed, and again when it merges tails.
	brokerBytes = 90 << 20
)

// broker is a Kafka broker on a mount whose store is the scratch prefix.
type broker struct {
	rig     *rig.Rig
	options rig.Options // of rig
	url     string
}

// newBroker starts only Kafka's client. The caller must call stop.
func newBroker(s *scratch, install kafkaserver.Install, binary, root string) (*broker, error) {
	store := rig.Store{
		Client: s.store, Prefix: s.config.Store.Prefix,
		Settings: fmt.Sprintf("[store]\nurl = %q\n", s.url),
		Env: []string{
			"TIERFS_STORE_SHARE=auto",              // the default, which the rig turns off for a single broker
			config.FileVariable + "=" + os.DevNull, // commands must not read this machine's settings
		},
	}
	options := rig.Options{
		Install: install, Root: filepath.Join(root, "first"), Binary: binary, Store: store, Connect: true, ClusterID: firstCluster,
		Settings: "[backup]\nenabled = true\ninterval = \"2 s\"\n",
	}

	r, err := rig.New(options)
	return &broker{rig: r, options: options, url: s.url}, err
}

func (b *broker) version(ctx context.Context) (string, error) { return b.rig.Daemon.Do(ctx, "version") }

func (b *broker) probe(ctx context.Context) (string, error) {
	return b.rig.Daemon.Do(ctx, "probe", "--from", b.url)
}

func (b *broker) produce(ctx context.Context) (string, error) {
	if err := b.rig.Up(ctx); err != nil {
		return "", err
	}
	if _, err := b.rig.Do(ctx, "create", "topic="+topic, "partitions=1 payload=random min=2000 max=6000"); err != nil {
		return "", err
	}

	r, err := b.rig.Do(ctx, "produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536 mode=idempotent")
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d records, %d MiB", r.Int("acked"), r.Int("bytes")>>20), nil
}

func (b *broker) evict(ctx context.Context) (string, error) {
	if err := b.rig.Checkpointed(ctx); err != nil {
		return "", err
	}
	if _, err := b.rig.Daemon.Do(ctx, "evict", "--all", b.rig.View()); err != nil {
		return "", err
	}

	s, err := b.rig.Daemon.Status(ctx)
	if err != nil {
		return "", err
	}
	if s.Segments["remote"] == 0 {
		return "", fmt.Errorf("no segment is remote: %v", s.Segments)
	}
	return fmt.Sprintf("%d segments are only in the bucket", s.Segments["remote"]), nil
}

// readCold consumes the topic. The client compares each record with the one that it has produced.
func (b *broker) readCold(ctx context.Context) (string, error) {
	if err := b.rig.DropPages(); err != nil {
		return "", err
	}
	r, err := b.rig.Do(ctx, "consume", "topic="+topic)
	if err != nil {
		return "", err
	}
	if r.Int("records") != records {
		return "", fmt.Errorf("the consumer has received %d of %d records", r.Int("records"), records)
	}

	fetched, err := b.rig.Daemon.Metric(ctx, "tierfs_fetched_bytes_total")
	if err != nil {
		return "", err
	}
	if fetched == 0 {
		return "", errors.New("nothing came from the bucket")
	}
	return fmt.Sprintf("%d records are correct, %.0f MiB came from the bucket", records, fetched/(1<<20)), nil
}

func (b *broker) backUp(ctx context.Context) (string, error) {
	store := b.options.Store
	if err := store.AwaitRecords(ctx, firstCluster, topic, map[int32]int64{0: records}); err != nil {
		return "", err
	}

	hasTopic := func(p *clusterstate.Point) bool { return p.State.TopicNamed(topic) != nil }
	return "the bucket has the active segment and the topic's settings", store.AwaitPoint(ctx, firstCluster, "the topic", hasTopic)
}

// attach destroys the cluster, and reads the topic from a new one.
func (b *broker) attach(ctx context.Context) (_ string, err error) {
	if err := b.rig.Kill(); err != nil {
		return "", err
	}
	next := b.options
	next.Root, next.ClusterID = next.Root+"-replaced", secondCluster
	b.rig, err = b.rig.Replace(b.options.Root, next)
	if err != nil {
		return "", err
	}

	if err := b.rig.Up(ctx); err != nil {
		return "", err
	}
	if _, err := b.rig.Daemon.Do(ctx, "attach", "--from", b.url, "--bootstrap-server", b.rig.Bootstrap(), b.rig.View()); err != nil {
		return "", err
	}

	summary, err := b.readCold(ctx)
	return "in a new cluster, " + summary, err
}

// stop kills the processes, because a clean shutdown would wait for a store that is unreachable.
func (b *broker) stop(context.Context) (string, error) {
	var err error
	if b.rig.Daemon.Process() != nil {
		err = b.rig.Kill()
	}
	return "no process writes to the bucket any more", errors.Join(err, b.rig.Close())
}

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

const (
	peerMessage = 16 << 10 // bytes
	peerBatch   = 16       // messages
	peerSegment = 64 << 20
	// peerSealed is the number of segments that a scan reads.
	peerSealed = 4
	// peerPerSegment is a little less than the number of messages in a segment.
	peerPerSegment = peerSegment / (peerMessage + 1<<10)
)

// iggyPeerRows compares tierfs under a server whose tiered storage is off with the tiered storage of the same server.
// Both use the same store.
func iggyPeerRows(ctx context.Context, b bench) (rows []row, err error) {
	if b.iggy == "" {
		return nil, errors.New("name an Iggy server with tiered storage in IGGY_SERVER")
	}
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()

	config := iggyserver.Config{SegmentSize: peerSegment, MessageSize: peerMessage, SaveEvery: 1024}
	mounted, err := b.newIggyNode(config)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, mounted.close()) }()
	if err := mounted.mount(ctx, b, server.at(link.Endpoint), "writes = \"auto\"", ""); err != nil {
		return nil, err
	}

	config.Env = iggyserver.TieredStorage(link.Endpoint, s3test.Region, server.bucket, s3test.AccessKey, s3test.SecretKey)
	config.TopicOptions = map[string]string{"tiered_storage": "true", "local_retention_size": fmt.Sprint(peerSegment)}
	own, err := b.newIggyNode(config)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, own.close()) }()

	if err := joined(mounted.fillAndEvict(ctx), own.fillAndEvict(ctx)); err != nil {
		return nil, err
	}
	usualSpeed().apply(link)

	for _, c := range []struct {
		what, unit, goal string
		run              func(*iggyNode, context.Context) (float64, error)
	}{
		{"Iggy, cold scan over HTTP", "MiB/s", "2", (*iggyNode).coldScan},
		{"Iggy, first message after a seek", "ms", "", (*iggyNode).coldSeek},
		{"Iggy, sends during uploads", "MiB/s", "", (*iggyNode).sendRate},
	} {
		of := func(name string, n *iggyNode) side {
			return side{name: name, run: func(ctx context.Context) (float64, error) { return c.run(n, ctx) }}
		}
		r, err := compare(ctx, b.rounds, c.what, c.unit, c.goal, of("tierfs", mounted), of("Iggy's own", own))
		if err != nil {
			return nil, err
		}
		rows = append(rows, r)
	}
	return rows, nil
}

// fillAndEvict starts the server, fills topic 0, and waits until the segments that a scan reads are only in the store.
func (n *iggyNode) fillAndEvict(ctx context.Context) error {
	if _, err := n.start(ctx); err != nil {
		return err
	}
	err := until(ctx, time.Second, func() (bool, error) {
		_, err := n.server.Do(ctx, iggyserver.Request{Do: "add"})
		if err != nil && strings.Contains(err.Error(), "feature_unavailable") { // the server has not checked its store yet
			return false, nil
		}
		return true, err
	})
	if err != nil {
		return err
	}
	if _, err := n.server.Do(ctx, iggyserver.Request{Do: "send", Count: (peerSealed + 3) * peerPerSegment, Batch: peerBatch}); err != nil {
		return err
	}

	return until(ctx, time.Second, func() (bool, error) {
		if n.d == nil {
			logs, err := filepath.Glob(filepath.Join(n.config.PartitionDir(0), "*.log"))
			return len(logs) <= 3, err
		}
		_, err := n.d.Do(ctx, "evict", "--all", n.backingDir)
		status, statusErr := n.d.Status(ctx)
		return status.Segments["remote"] >= peerSealed, joined(err, statusErr)
	})
}

// emptyCaches leaves the evicted data only in the store. Iggy's own cache is in its memory.
func (n *iggyNode) emptyCaches(ctx context.Context) error {
	if n.d != nil {
		return dropCaches(ctx, n.d)
	}
	if err := n.stop(); err != nil {
		return err
	}
	_, err := n.start(ctx)
	return err
}

// poll reads messages, and returns how long that took.
func (n *iggyNode) poll(ctx context.Context, offset, count int) (time.Duration, error) {
	got, err := n.server.Do(ctx, iggyserver.Request{Do: "poll", Offset: uint64(offset), Count: count})
	if err == nil && got.Count != count {
		err = fmt.Errorf("a poll at offset %d has returned %d of %d messages", offset, got.Count, count)
	}
	return got.Took, err
}

func (n *iggyNode) coldScan(ctx context.Context) (float64, error) {
	if err := n.emptyCaches(ctx); err != nil {
		return 0, err
	}
	const count = peerSealed * peerPerSegment
	took, err := n.poll(ctx, 0, count)
	return float64(count*peerMessage>>20) / took.Seconds(), err
}

// coldSeek returns the median of one seek in each segment.
func (n *iggyNode) coldSeek(ctx context.Context) (float64, error) {
	if err := n.emptyCaches(ctx); err != nil {
		return 0, err
	}
	order := rand.Perm(peerSealed)
	return timed(peerSealed, func(i int) error {
		_, err := n.poll(ctx, order[i]*peerPerSegment+peerPerSegment/4+rand.IntN(peerPerSegment/2), 1)
		return err
	})
}

// sendRate sends two segments, so that at least one is uploaded meanwhile.
func (n *iggyNode) sendRate(ctx context.Context) (float64, error) {
	const count = 2 * peerPerSegment
	got, err := n.server.Do(ctx, iggyserver.Request{Do: "send", Count: count, Batch: peerBatch})
	return float64(count*peerMessage>>20) / got.Took.Seconds(), joined(err, pause(ctx, 2*time.Second)) // for the last upload
}

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// iggyNode is an Iggy server with its data directory, which may be a volume.
type iggyNode struct {
	volume
	root   string
	config iggyserver.Config
	server *iggyserver.Server // nil while none runs
}

// newIggyNode prepares a server in an empty directory.
func (b bench) newIggyNode(config iggyserver.Config) (n *iggyNode, err error) {
	n = &iggyNode{config: config}
	n.root, err = os.MkdirTemp(b.root, "iggy-")
	if err != nil {
		return nil, err
	}
	n.backingDir = filepath.Join(n.root, "data")
	n.config.Dir = n.backingDir
	n.config.Program = b.iggy
	return n, os.Mkdir(n.backingDir, 0o755)
}

// start starts the server, and returns how long it took until it served.
func (n *iggyNode) start(ctx context.Context) (took time.Duration, err error) {
	launch := iggyserver.LaunchReal
	if n.config.Program == "" {
		launch = iggyserver.Launch
	}
	began := time.Now()
	n.server, err = launch(n.root, n.config)
	if err != nil {
		return 0, err
	}
	err = n.server.Serves(ctx)
	return time.Since(began), err
}

func (n *iggyNode) stop() error {
	server := n.server
	n.server = nil
	if server == nil {
		return nil
	}
	return server.Stop()
}

// close stops the server and the mount, and lets the directory be removed.
func (n *iggyNode) close() error {
	err := joined(n.stop(), n.unmount())
	if dir, missing := os.Open(filepath.Join(n.backingDir, "runtime")); missing == nil {
		err = joined(err, joined(backing.RemoveWipeGuard(int(dir.Fd())), dir.Close()))
	}
	return err
}

// iggyStartCase is the evicted data of a server.
type iggyStartCase struct {
	topics, segments, mib int // mib is the size of a segment
	persisted             bool
}

// iggyStartRows compares the speed at which a starting Iggy reads its evicted segments with that of one fio reader of a
// single partition.
func iggyStartRows(ctx context.Context, b bench) (rows []row, _ error) {
	return b.withColdSegments(ctx, "cold", coldData{kafkaLayout, 4, max(1, b.scaled(4))}, func(cold *coldRun) ([]row, error) {
		for _, c := range []iggyStartCase{{1, 4, 256, true}, {1, 4, 256, false}, {32, 2, 16, true}} {
			c.mib = b.scaled(c.mib)
			r, err := b.iggyStartRow(ctx, cold, c)
			if err != nil {
				return nil, err
			}
			rows = append(rows, r)
		}
		return rows, nil
	})
}

func (b bench) iggyStartRow(ctx context.Context, cold *coldRun, c iggyStartCase) (_ row, err error) {
	n, err := b.newIggyNode(iggyserver.Config{SegmentSize: int64(c.mib) << 20, Persisted: c.persisted})
	if err != nil {
		return row{}, err
	}
	defer func() { err = joined(err, n.close()) }()

	empty, err := n.fillTopics(ctx, c)
	if err != nil {
		return row{}, err
	}
	storeSpeed{}.apply(cold.link)
	if err := n.mount(ctx, b, cold.store, "writes = \"auto\"", ""); err != nil {
		return row{}, err
	}
	if _, err := n.d.Do(ctx, "evict", "--all", n.backingDir); err != nil {
		return row{}, err
	}
	status, err := n.d.Status(ctx)
	if err != nil {
		return row{}, err
	}
	usualSpeed().apply(cold.link)

	startup := side{name: "startup", run: func(ctx context.Context) (float64, error) {
		took, err := n.start(ctx)
		err = joined(joined(err, n.stop()), dropCaches(ctx, n.d))
		return float64(status.Bytes["remote"]>>20) / (took - empty).Seconds(), err
	}}
	what := fmt.Sprintf("Iggy's startup, %d × %d segments of %d MiB, persisted %v", c.topics, c.segments, c.mib, c.persisted)
	return compare(ctx, b.rounds, what, "MiB/s", "0.8", startup, cold.side("fio", scanJob))
}

// fillTopics creates the topics, and gives them segments as a restore does. It returns how long the server
// needs to start while they are empty.
func (n *iggyNode) fillTopics(ctx context.Context, c iggyStartCase) (empty time.Duration, err error) {
	_, err = n.start(ctx)
	for topic := 0; topic < c.topics && err == nil; topic++ {
		_, err = n.server.Do(ctx, iggyserver.Request{Do: "add"})
	}
	if err = joined(err, n.stop()); err != nil {
		return 0, err
	}
	empty, err = n.start(ctx)
	err = joined(joined(err, n.stop()), os.RemoveAll(filepath.Join(n.backingDir, iggy.InitializationDir)))

	for topic := 0; topic < c.topics && err == nil; topic++ {
		err = writeIggyLog(n.config.PartitionDir(topic), c)
	}
	return empty, err
}

// writeIggyLog replaces a partition by sealed segments with an index entry for each MiB, and an active segment.
func writeIggyLog(dir string, c iggyStartCase) error {
	if err := joined(os.RemoveAll(dir), os.Mkdir(dir, 0o755)); err != nil {
		return err
	}

	start := uint64(0)
	for i := range c.segments + 1 {
		batches := 2 * c.mib
		if i == c.segments {
			batches = 1
		}
		log, index, next := segmenttest.Iggy(start, batches, 64, 8<<10)
		stem := segment.FormatBaseOffset(start)
		if err := writeFiles(dir, map[string][]byte{stem + ".log": log, stem + ".index": index}); err != nil {
			return err
		}
		start = next
	}
	return nil
}

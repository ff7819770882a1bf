package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// hotTopic appends batches of one record to its partitions in turn, as a broker would.
type hotTopic struct {
	dir     string
	batch   []byte
	logs    []*os.File
	batches int

	segmentBatches int64 // the number of batches after which a segment is sealed
	// sealed lists the partitions of other topics, as "topic partition", that the checkpoints cover whole.
	sealed []string
}

// newHotTopic creates the topic "hot" in a log directory. The caller must close it.
func newHotTopic(dir string, partitions, segmentBytes int) (*hotTopic, error) {
	h := &hotTopic{dir: dir, batch: segmenttest.KafkaBatch(0, time.Now(), [][]byte{make([]byte, 64<<10)})}
	h.segmentBatches = int64(segmentBytes / len(h.batch))
	for range partitions {
		if err := h.addPartition(); err != nil {
			return nil, joined(err, h.close())
		}
	}
	return h, nil
}

func (h *hotTopic) addPartition() error {
	dir := filepath.Join(h.dir, fmt.Sprint("hot-", len(h.logs)))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for name, content := range map[string]string{
		"partition.metadata": "version: 0\ntopic_id: aG90aG90aG90aG90aG90aA", "leader-epoch-checkpoint": "0\n1\n0 0\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			return err
		}
	}
	log, err := os.Create(filepath.Join(dir, segment.FormatBaseOffset(0)+".log"))
	if err == nil {
		h.logs = append(h.logs, log)
	}
	return err
}

func (h *hotTopic) size() int { return h.batches * len(h.batch) }

// end returns a partition's log end offset.
func (h *hotTopic) end(partition int) int64 {
	return int64((h.batches + len(h.logs) - 1 - partition) / len(h.logs))
}

// growTo appends until the topic has size bytes, and commits them in the checkpoint.
func (h *hotTopic) growTo(size int) error {
	for ; h.size() < size; h.batches++ {
		partition := h.batches % len(h.logs)
		if err := h.rollIfFull(partition); err != nil {
			return err
		}
		binary.BigEndian.PutUint64(h.batch, uint64(h.end(partition)))
		if _, err := h.logs[partition].Write(h.batch); err != nil {
			return err
		}
	}
	return h.checkpoint("replication-offset-checkpoint")
}

// rollIfFull seals a partition's segment if it is full, and advances the recovery points.
func (h *hotTopic) rollIfFull(partition int) error {
	end := h.end(partition)
	if end == 0 || end%h.segmentBatches != 0 {
		return nil
	}
	sealed := h.logs[partition]
	next, err := os.Create(filepath.Join(filepath.Dir(sealed.Name()), segment.FormatBaseOffset(uint64(end))+".log"))
	if err != nil {
		return err
	}
	h.logs[partition] = next
	return errors.Join(sealed.Close(), h.checkpoint("recovery-point-offset-checkpoint"))
}

// checkpoint writes the ends of the logs into one of Kafka's checkpoint files.
func (h *hotTopic) checkpoint(name string) error {
	checkpoint := fmt.Appendf(nil, "0\n%d\n", len(h.logs)+len(h.sealed))
	for _, partition := range h.sealed {
		checkpoint = fmt.Appendf(checkpoint, "%s %d\n", partition, 1<<50)
	}
	for partition := range h.logs {
		checkpoint = fmt.Appendf(checkpoint, "hot %d %d\n", partition, h.end(partition))
	}
	path := filepath.Join(h.dir, name)
	if err := os.WriteFile(path+".tmp", checkpoint, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
}

// produceUntil appends at a rate in bytes per second, until done returns true or an error.
func (h *hotTopic) produceUntil(ctx context.Context, rate float64, done func(elapsed time.Duration) (bool, error)) error {
	began, before := time.Now(), h.size()
	return until(ctx, 100*time.Millisecond, func() (bool, error) {
		elapsed := time.Since(began)
		if err := h.growTo(before + int(rate*elapsed.Seconds())); err != nil {
			return false, err
		}
		return done(elapsed)
	})
}

func (h *hotTopic) close() (err error) {
	for _, log := range h.logs {
		err = joined(err, log.Close())
	}
	return err
}

package backuptest

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkabatch"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/format/tail"
	"github.com/tierfs/tierfs/internal/recovery/backup"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/sim"
)

// Cluster describes brokers whose partitions have three replicas on random brokers, and get one batch
// in each interval.
type Cluster struct {
	Volumes  int
	Replicas int // on each volume, on average
	Epochs   int // leader epochs of each partition
	Keys     keyring.Static
}

// Downloads are the most bytes that the backup of one volume has received in an interval.
type Downloads struct {
	Ordinary int64
	Search   int64 // in an interval in which it also lists the other volumes
	NewTopic int64 // in the first two intervals of a new topic with one partition for each volume
}

// MeasureDownloads runs the backups of all volumes of a cluster for six intervals.
func MeasureDownloads(ctx context.Context, c Cluster) (Downloads, error) {
	store := &downloadMeter{Store: sim.New(sim.Options{})}
	s := &spreadCluster{random: rand.New(rand.NewPCG(1, 2)), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	var backups []*backup.Backup
	for i := range c.Volumes {
		v := NewVolume(fmt.Sprint("kafka-", i))
		s.volumes = append(s.volumes, v)
		backups = append(backups, backup.New(backup.Options{
			Volume: v, Store: keyring.With(store, c.Keys), Interval: time.Minute, Now: func() time.Time { return s.now },
		}))
	}
	s.addPartitions(c.Volumes*c.Replicas/3, c.Epochs)
	var most [6]int64
	for i := range most {
		if i == 4 {
			s.addPartitions(c.Volumes, 0)
		}
		s.produce()
		for _, b := range backups {
			if err := b.Round(ctx); err != nil {
				return Downloads{}, err
			}
			most[i] = max(most[i], store.received.Swap(0))
		}
	}
	return Downloads{Search: most[2], Ordinary: most[3], NewTopic: max(most[4], most[5])}, nil
}

// spreadCluster is the state of a [Cluster]. The replicas of a partition share one log.
type spreadCluster struct {
	random     *rand.Rand
	now        time.Time
	volumes    []*Volume
	partitions []*Partition
}

func (s *spreadCluster) addPartitions(count, epochs int) {
	var topicID string
	for i := range count {
		if i%20 == 0 {
			topicID = randomTopicID(s.random)
		}
		name := partitionName(len(s.partitions))
		var history tail.Epochs
		start := s.random.Uint64N(1 << 30)
		end := start
		for epoch := range int32(epochs) {
			history = append(history, tail.Epoch{Epoch: epoch, Start: end})
			end += 1 + s.random.Uint64N(1<<24)
		}
		brokers := s.random.Perm(len(s.volumes))
		p := s.volumes[brokers[0]].Create(name, topicID, end)
		p.Epochs = history
		p.Start = start
		p.Uploaded = end
		for _, other := range brokers[1:3] {
			s.volumes[other].Partitions[name] = p
		}
		s.partitions = append(s.partitions, p)
	}
}

func (s *spreadCluster) produce() {
	s.now = s.now.Add(time.Minute)
	for _, p := range s.partitions {
		batch := kafkabatch.Encode(p.End, s.now, [][]byte{nil})
		binary.BigEndian.PutUint32(batch[12:], uint32(max(0, p.Epochs.At(p.End))))
		p.Append(batch)
		p.Watermark = p.End
	}
}

// The simulated store has no wire format, so these sizes in bytes are assumed.
const (
	responseHeaders = 600
	listedEntry     = 300 // besides its key
)

// downloadMeter counts the bytes of a store's responses.
type downloadMeter struct {
	*sim.Store
	received atomic.Int64
}

func (m *downloadMeter) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	m.received.Add(responseHeaders + n)
	return m.Store.GetRange(ctx, key, off, n)
}

func (m *downloadMeter) Head(ctx context.Context, key string) (objstore.Info, error) {
	info, err := m.Store.Head(ctx, key)
	m.received.Add(responseHeaders)
	for name, value := range info.Metadata {
		m.received.Add(int64(len(name) + len(value)))
	}
	return info, err
}

func (m *downloadMeter) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	page, err := m.Store.List(ctx, prefix, after)
	m.received.Add(responseHeaders)
	for _, o := range page.Objects {
		m.received.Add(int64(listedEntry + len(o.Key)))
	}
	return page, err
}

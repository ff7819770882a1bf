package backuptest

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/upload/backup"
)

// Cluster describes brokers whose partitions have three replicas on random brokers.
type Cluster struct {
	Volumes  int
	Replicas int // on each volume, on average
	Epochs   int // leader epochs of each partition
	Keys     codec.StaticKeys
}

// Downloads are the bytes that the backup of the first volume has received in an interval.
type Downloads struct {
	Ordinary int64
	Search   int64 // in an interval in which it also lists the other volumes
	NewTopic int64 // in the first two intervals of a new topic with one partition for each volume
}

// MeasureDownloads runs the backups of all volumes of a cluster for six intervals. To save CPU time, only
// the first volume's partitions get records, and each other volume has only the first as its peer.
func MeasureDownloads(ctx context.Context, c Cluster) (Downloads, error) {
	store := &downloadMeter{Store: sim.New(sim.Options{}), volumes: c.Volumes}
	s := &spreadCluster{random: rand.New(rand.NewPCG(1, 2)), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	var backups []*backup.Backup
	for i := range c.Volumes {
		v := NewVolume(fmt.Sprint("kafka-", i))
		s.volumes = append(s.volumes, v)
		o := backup.Options{Volume: v, Store: bucket.New(store, c.Keys), Interval: time.Minute, Now: func() time.Time { return s.now }}
		if i > 0 {
			o.Store = bucket.New(onePeer{store.Store, s.volumes[0].Location()}, c.Keys)
			o.MinSavings = backup.DefaultMinSavings / int64(c.Volumes-1)
		}
		backups = append(backups, backup.New(o))
	}
	s.addPartitions(c.Volumes*c.Replicas/3, c.Epochs)
	var got [6]int64
	for i := range got {
		if i == 4 {
			s.addPartitions(c.Volumes, 0)
			slices.Reverse(backups) // the worst order: no peer knows of the first volume's new replicas
		}
		s.produce()
		for _, b := range backups {
			if err := b.Round(ctx); err != nil {
				return Downloads{}, err
			}
		}
		got[i] = store.received.Swap(0)
	}
	return Downloads{Search: got[2], Ordinary: got[3], NewTopic: max(got[4], got[5])}, nil
}

// spreadCluster is the state of a [Cluster]. The replicas of a partition share one log.
type spreadCluster struct {
	random     *rand.Rand
	now        time.Time
	volumes    []*Volume
	partitions int
}

func (s *spreadCluster) addPartitions(count, epochs int) {
	var topicID string
	for i := range count {
		if i%20 == 0 {
			topicID = randomTopicID(s.random)
		}
		name := partitionName(s.partitions)
		var leaderEpochs kafka.Epochs
		start := s.random.Uint64N(1 << 30)
		end := start
		for epoch := range int32(epochs) {
			leaderEpochs = append(leaderEpochs, kafka.Epoch{Epoch: epoch, Start: end})
			end += 1 + s.random.Uint64N(1<<24)
		}
		brokers := s.random.Perm(len(s.volumes))
		p := s.volumes[brokers[0]].Create(name, topicID, end)
		p.Epochs = leaderEpochs
		p.Start = start
		p.Uploaded = end
		for _, other := range brokers[1:3] {
			s.volumes[other].Partitions[name] = p
		}
		s.partitions++
	}
}

func (s *spreadCluster) produce() {
	s.now = s.now.Add(time.Minute)
	for _, p := range s.volumes[0].Partitions {
		batch := kafka.EncodeBatch(p.End, s.now, [][]byte{nil})
		binary.BigEndian.PutUint32(batch[12:], uint32(max(0, p.Epochs.At(p.End))))
		p.Append(batch)
		p.Watermark = p.End
	}
}

// onePeer is a store whose listings show only one tail index.
type onePeer struct {
	objstore.Store
	peer tail.Location
}

func (s onePeer) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if !strings.HasPrefix(s.peer.IndexKey(), prefix) {
		return objstore.Page{}, nil
	}
	return s.Store.List(ctx, s.peer.IndexKey(), after, opts)
}

// The simulated store has no wire format, so these sizes in bytes are assumed.
const (
	responseHeaders = 600
	listedEntry     = 300 // besides its key
	otherSection    = 6   // in the metadata of an index, for each volume that [onePeer] hides
)

// downloadMeter counts the bytes of a store's responses.
type downloadMeter struct {
	*sim.Store
	volumes  int
	received atomic.Int64
}

func (m *downloadMeter) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	m.received.Add(responseHeaders + n)
	return m.Store.GetRange(ctx, key, off, n)
}

func (m *downloadMeter) Head(ctx context.Context, key string) (objstore.Info, error) {
	info, err := m.Store.Head(ctx, key)
	m.received.Add(int64(responseHeaders + otherSection*m.volumes))
	for name, value := range info.Metadata {
		m.received.Add(int64(len(name) + len(value)))
	}
	return info, err
}

func (m *downloadMeter) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := m.Store.List(ctx, prefix, after, opts)
	m.received.Add(responseHeaders)
	for _, o := range page.Objects {
		m.received.Add(int64(listedEntry + len(o.Key)))
	}
	return page, err
}

package backuptest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/upload/backup"
)

// Week is the number of intervals in a week, at the default interval of one minute.
const Week = 7 * 24 * 60

// Load describes a cluster of brokers that all have a replica of every partition. Each partition
// gets one batch in each interval, and no segment is rolled.
type Load struct {
	Brokers    int // 0 means 3
	Partitions int
	Intervals  int
	RecordSize int // the mean size of a record in bytes; the sizes vary by half of that
}

// Costs are the costs of the backup for a [Load].
type Costs struct {
	// Puts is the highest number of PUTs of one broker in one interval. It includes one each for the
	// volume's manifest and the cluster state, which the simulation does not write.
	Puts int
	// BeforeMerges and WithMerges are the bytes that all brokers have uploaded, including their
	// indexes, per byte of record batches.
	BeforeMerges, WithMerges float64
	// IndexBytes is the mean size of all indexes together, per partition.
	IndexBytes float64
	// Gets is the highest number of GETs with which the catalog has read the indexes and the tail of
	// one partition. It reads whenever a partition has more pieces than any had before.
	Gets int
	// Reads and Lists are the mean numbers of HEADs and GETs, and of LISTs, per broker and interval.
	// They do not include the check of the volume's owner.
	Reads, Lists float64
}

const foreignPuts = 2 // the volume's manifest and the cluster state

// Simulate runs the backup under a load, and then checks that the store has all records.
func Simulate(ctx context.Context, load Load) (Costs, error) {
	var f Costs
	brokers := cmp.Or(load.Brokers, 3)
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	store := &meter{Store: sim.New(sim.Options{}), indexes: map[string]*tail.Index{}}
	random := rand.New(rand.NewPCG(1, 2))
	volumes := newCluster(brokers, load.Partitions, random)
	var backups []*backup.Backup
	for _, v := range volumes {
		backups = append(backups, backup.New(backup.Options{Volume: v, Store: bucket.Plain(store), Interval: time.Minute, Now: func() time.Time { return now }}))
	}
	var produced int64
	var pieces int
	for range load.Intervals {
		produced += produce(volumes, load, now, random)
		for _, b := range backups { // the brokers' rounds are spread over the interval
			now = now.Add(time.Minute / time.Duration(brokers))
			store.puts = 0
			store.merging = false
			if err := b.Round(ctx); err != nil {
				return f, err
			}
			f.Puts = max(f.Puts, store.puts+foreignPuts)
		}
		if name, n := store.mostPieces(); n > pieces {
			counted := store.Clone()
			if err := verify(ctx, bucket.Plain(counted), volumes[0], name); err != nil {
				return f, err
			}
			pieces = n
			f.Gets = max(f.Gets, counted.Count("get"))
		}
	}
	rounds := float64(brokers * load.Intervals)
	f.BeforeMerges = float64(store.packed+store.indexed) / float64(produced)
	f.WithMerges = float64(store.packed+store.indexed+store.merged) / float64(produced)
	f.IndexBytes = float64(store.indexed) / float64(load.Intervals*load.Partitions)
	f.Reads, f.Lists = float64(store.Count("get")+store.Count("head"))/rounds, float64(store.Count("list"))/rounds
	return f, verify(ctx, bucket.Plain(store.Store), volumes[0], slices.Collect(maps.Keys(volumes[0].Partitions))...)
}

func partitionName(i int) string { return fmt.Sprintf("events.of.service-%d-%d", i/20, i%20) }

func randomTopicID(random *rand.Rand) string {
	be := binary.BigEndian
	return base64.RawURLEncoding.EncodeToString(be.AppendUint64(be.AppendUint64(nil, random.Uint64()), random.Uint64()))
}

// newCluster returns the volumes. Their topics have 20 partitions each.
func newCluster(brokers, partitions int, random *rand.Rand) (volumes []*Volume) {
	for i := range brokers {
		volumes = append(volumes, NewVolume(fmt.Sprint("kafka-", i)))
	}
	var topicID string
	for i := range partitions {
		if i%20 == 0 {
			topicID = randomTopicID(random)
		}
		start := random.Uint64N(1 << 30)
		for _, v := range volumes {
			v.Create(partitionName(i), topicID, start)
		}
	}
	return volumes
}

// produce commits a batch in every partition, and returns the total size.
func produce(volumes []*Volume, load Load, now time.Time, random *rand.Rand) (size int64) {
	payload := make([]byte, 2*load.RecordSize)
	for i := range load.Partitions {
		p := volumes[0].Partitions[partitionName(i)]
		value := payload[:load.RecordSize/2+random.IntN(load.RecordSize+1)]
		batch := kafka.EncodeBatch(p.End, now.Add(-time.Duration(random.Int64N(int64(time.Minute)))), [][]byte{value})
		p.Append(batch)
		p.Watermark = p.End
		for _, v := range volumes[1:] { // the replicas share the memory of their segments
			*v.Partitions[partitionName(i)] = *p
		}
		size += int64(len(batch))
	}
	return size
}

// meter counts the PUTs of a store, and keeps the indexes.
type meter struct {
	*sim.Store
	mu                      sync.Mutex // serializes the PUTs of a round
	puts                    int
	merging                 bool // this round has written its index
	packed, merged, indexed int64
	indexes                 map[string]*tail.Index
}

func (m *meter) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.puts++
	switch _, isIndex := tail.ParseIndexKey(key); {
	case isIndex:
		b, err := io.ReadAll(body.Reader())
		if err == nil {
			b, err = codec.Unseal(ctx, codec.StaticKeys(nil), key, b)
		}
		if err == nil {
			m.indexes[key], err = tail.Decode(b)
		}
		if err != nil {
			return objstore.PutResult{}, err
		}
		m.indexed += body.Size
		m.merging = true
	case m.merging:
		m.merged += body.Size
	default:
		m.packed += body.Size
	}
	return m.Store.Put(ctx, key, body, o)
}

// mostPieces returns the partition that has the most pieces in all indexes together.
func (m *meter) mostPieces() (name string, most int) {
	pieces := map[string]int{}
	for _, x := range m.indexes {
		for _, p := range x.Partitions {
			pieces[p.Name] += len(p.Pieces)
			if pieces[p.Name] > most {
				name = p.Name
				most = pieces[p.Name]
			}
		}
	}
	return name, most
}

// verify reads the tails of partitions as attach does, and compares them with the logs of a volume.
func verify(ctx context.Context, store *bucket.Bucket, v *Volume, names ...string) error {
	c, err := catalog.Open(ctx, catalog.Options{Store: store, Prefix: v.ID.Prefix, SharePrefix: v.ID.Prefix})
	if err != nil {
		return err
	}
	for _, name := range names {
		var got bytes.Buffer
		l, err := c.OpenLog(ctx, catalog.ReadQuery{Partition: catalog.Partition{Name: name}})
		if err == nil {
			err = l.ReadTail(ctx, &got)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if want := v.Partitions[name].Active().Data; !bytes.Equal(got.Bytes(), want) {
			return fmt.Errorf("%s: the %d bytes of the stored tail are not the %d bytes of the log", name, got.Len(), len(want))
		}
	}
	return nil
}

package catalogtest

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// These constants describe each topic of a [Large] cluster.
const (
	LargePartitions = 50
	LargeRecords    = 30 // of a readable partition: two segments and one piece

	replicationFactor = 3
	topicSettings     = 33 // about as many as Kafka 4 reports
	placeholderPieces = 20 // of each partition, in the index of its first replica
)

// Large describes a cluster with the backup on, and one consumer group for each topic.
type Large struct {
	Volumes  int // at least 3
	Replicas int // on each volume, on average
	// Readable is the number of topics, from the first on, whose records are stored. The others are in
	// the volume manifests, tail indexes and cluster states. Their partition manifests and packs are
	// placeholders, which only make the listings as long as they would be.
	Readable int
}

// Topics returns the number of topics.
func (c Large) Topics() int { return c.Volumes * c.Replicas / replicationFactor / LargePartitions }

// LargeTopic returns the name and the id of a topic of a [Large] cluster.
func LargeTopic(i int) (name, id string) {
	name = fmt.Sprintf("service%04d_events", i)
	hash := xxh3.HashString128(name).Bytes()
	return name, base64.RawURLEncoding.EncodeToString(hash[:])
}

// assignment is a replica of a partition.
type assignment struct {
	topic, number int
	first         bool
}

// Synthesize stores the objects of a cluster, and returns its volumes in the order of their node ids,
// which begin at 1. The placement of the replicas is random, but the same in each call.
func (b *Bucket) Synthesize(c Large) (volumes []*Replica) {
	random := rand.New(rand.NewPCG(1, 2))
	assigned := make([][]assignment, c.Volumes)
	for i := range c.Topics() * LargePartitions {
		for rank, volume := range random.Perm(c.Volumes)[:replicationFactor] {
			assigned[volume] = append(assigned[volume], assignment{i / LargePartitions, i % LargePartitions, rank == 0})
		}
	}
	for i, replicas := range assigned {
		v := newLargeVolume(b.Replica(fmt.Sprintf("broker-%03d", i+1), i+1, 0), random)
		for _, a := range replicas {
			v.add(a, a.topic < c.Readable)
		}
		v.store()
		volumes = append(volumes, v.Replica)
	}
	b.putStates(c, volumes, random)
	return volumes
}

// Unmount stores the last heartbeat of a clean unmount.
func (r *Replica) Unmount() {
	heartbeat := bucket.Heartbeat{Volume: r.Owner.Volume, Epoch: r.Owner.Epoch, Unmounted: true}
	r.b.Object(bucket.HeartbeatKey(Prefix, r.Name, r.Owner.Epoch), r.b.must(json.Marshal(heartbeat)), nil)
}

// largeVolume collects the objects of one volume.
type largeVolume struct {
	*Replica
	random       *rand.Rand
	index        tail.Index
	pack         *tail.Pack // of the readable partitions
	placeholders []*Log
	watermarks   []byte // the lines of the checkpoint
}

func newLargeVolume(r *Replica, random *rand.Rand) *largeVolume {
	return &largeVolume{
		Replica: r, random: random, pack: tail.NewPack(placeholderPieces),
		index: tail.Index{Volume: r.Owner.Volume, Cluster: Cluster, Node: strconv.Itoa(r.node), Packs: map[tail.PackID]int64{}},
	}
}

func (v *largeVolume) add(a assignment, readable bool) {
	topic, id := LargeTopic(a.topic)
	v.Topic = id
	p := tail.Partition{Name: fmt.Sprint(topic, "-", a.number), TopicID: id}
	l := v.Log(p.Name)
	if readable {
		v.fillReadable(l, &p, a.first)
	} else {
		v.fillPlaceholder(l, &p, a.first)
	}
	for _, e := range l.Epochs {
		p.Epochs = append(p.Epochs, kafka.Epoch{Epoch: int32(e[0]), Start: e[1]})
	}
	v.index.Partitions = append(v.index.Partitions, p)
	v.watermarks = fmt.Appendf(v.watermarks, "%s %d %d\n", topic, a.number, p.Watermark)
}

func (v *largeVolume) fillReadable(l *Log, p *tail.Partition, withPieces bool) {
	p.Uploaded = 20
	p.Watermark = LargeRecords
	l.Upload(0, 10, p.Uploaded)
	l.Snapshot = EmptySnapshot()
	if withPieces {
		data := l.Batches(p.Uploaded, p.Watermark)
		v.pack.Write(data)
		piece := tail.Piece{From: p.Uploaded, Next: p.Watermark}
		p.Pieces = []tail.Piece{v.pack.EndPiece(piece, bytes.NewReader(data), 0)}
	}
}

// fillPlaceholder uses random numbers, so that the objects compress no better than real ones.
func (v *largeVolume) fillPlaceholder(l *Log, p *tail.Partition, withPieces bool) {
	v.placeholders = append(v.placeholders, l)
	l.Start = xxh3.HashString(p.Name) % 1e9
	l.Epochs = [][2]uint64{{3, l.Start}, {4, l.Start + l.Start/7}, {5, l.Start + l.Start/3}}
	p.Start = l.Start
	p.Uploaded = l.Start + l.Start/2
	p.Watermark = p.Uploaded
	if !withPieces {
		return
	}
	for pack := range tail.PackID(placeholderPieces) {
		piece := tail.Piece{
			Pack: pack, Position: v.index.Packs[pack], Size: 1 + v.random.Int64N(1<<20), Epoch: 5,
			From: p.Watermark, Next: p.Watermark + 1 + v.random.Uint64N(1000), MaxTimestamp: 1000 * v.random.Int64N(60_000),
		}
		v.index.Packs[pack] += piece.Size + tail.TrailerSize
		p.Pieces = append(p.Pieces, piece)
		p.Watermark = piece.Next
	}
}

func (v *largeVolume) store() {
	b := v.b
	checkpoint := fmt.Appendf(nil, "0\n%d\n%s", len(v.Logs), v.watermarks)
	v.Files[bucket.WatermarkFile] = checkpoint
	v.Files["recovery-point-offset-checkpoint"] = checkpoint
	manifest := v.putPartitionManifests()
	placeholder := b.must(bucket.EncodeManifest(bucket.Manifest{Written: manifest.Written}))
	for _, l := range v.placeholders {
		manifest.Partitions[l.inc.String()] = l.reg.Path
		b.Object(bucket.ManifestKey(Prefix, v.Name, l.inc), placeholder, nil)
		delete(v.Logs, l.reg.Path)
	}
	b.Object(bucket.VolumeManifestKey(Prefix, v.Name), b.must(bucket.EncodeManifest(manifest)), nil)

	at := tail.Location{Dir: manifest.Home, ID: tail.IDOf(v.Owner.Volume, Cluster)}
	for id := range v.index.Packs {
		b.Object(at.PackKey(id), placeholder, nil)
	}
	stored, err := at.WritePack(context.Background(), bucket.Plain(b), v.pack)
	b.must(nil, err)
	v.index.AddPack(v.pack.ID, stored)
	v.index.Written = time.Now()
	b.must(nil, at.WriteIndex(context.Background(), bucket.Plain(b), &v.index))
}

// putStates stores the same cluster state for each volume.
func (b *Bucket) putStates(c Large, volumes []*Replica, random *rand.Rand) {
	settings := map[string]string{"cleanup.policy": "delete", "retention.ms": "-1"}
	for len(settings) < topicSettings {
		settings[fmt.Sprintf("another.topic.setting.%d", len(settings))] = "1048576"
	}
	state := &clusterstate.State{Cluster: Cluster, Captured: time.Now(), OffsetsTopic: TopicID, NoAuthorizer: true}
	for i := range c.Topics() {
		name, id := LargeTopic(i)
		state.Topics = append(state.Topics, clusterstate.Topic{Name: name, ID: id, Partitions: LargePartitions, Replicas: replicationFactor, Effective: settings})
		group := clusterstate.Group{Name: name + "_reader"}
		for number := range int32(LargePartitions) {
			group.Offsets = append(group.Offsets, clusterstate.Offset{TopicID: id, Partition: number, Offset: random.Int64N(LargeRecords)})
		}
		state.Groups = append(state.Groups, group)
	}
	b.must(nil, clusterstate.Write(context.Background(), bucket.Plain(b), Prefix, volumes[0].Name, state))
	info, err := b.Head(context.Background(), bucket.ClusterStateKey(Prefix, volumes[0].Name))
	b.must(nil, err)
	content, _ := b.Bytes(info.Key)
	for _, v := range volumes[1:] {
		b.Object(bucket.ClusterStateKey(Prefix, v.Name), content, info.Metadata)
	}
}

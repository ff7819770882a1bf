package kafkasim

import (
	"encoding/gob"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

func registerRequests() {
	for _, r := range []request{
		startRequest{}, stopRequest{}, createRequest{}, appendRequest{}, commitRequest{}, leadRequest{},
		truncateRequest{}, expireRequest{}, cleanRequest{}, removeRequest{}, promoteRequest{}, readRequest{},
	} {
		gob.Register(r)
	}
}

type startRequest struct{ TopicIDs map[string]string }

func (r startRequest) apply(d *logDir) error { return d.start(r.TopicIDs) }

// Stop shuts the broker down cleanly, and ends its process.
func (b *Broker) Stop() error { return errors.Join(b.do(stopRequest{}), b.Kill()) }

type stopRequest struct{}

func (stopRequest) apply(d *logDir) error { return d.stop() }

// Create creates an empty replica. A future replica is the target of a move between log directories.
func (b *Broker) Create(partition, topicID string, future bool) error {
	return b.do(createRequest{partition, topicID, future})
}

type createRequest struct {
	Partition, TopicID string
	Future             bool
}

func (r createRequest) apply(d *logDir) error { return d.create(r.Partition, r.TopicID, r.Future) }

// Append appends an encoded record batch, if roll is set to a new segment.
func (b *Broker) Append(partition string, batch []byte, roll bool) error {
	return b.do(appendRequest{partition, batch, roll})
}

type appendRequest struct {
	Partition string
	Batch     []byte
	Roll      bool
}

func (r appendRequest) apply(d *logDir) error { return d.logs[r.Partition].append(r.Batch, r.Roll) }

// Commit sets the high watermark, and writes the checkpoints.
func (b *Broker) Commit(partition string, watermark uint64) error {
	return b.do(commitRequest{partition, watermark})
}

type commitRequest struct {
	Partition string
	Watermark uint64
}

func (r commitRequest) apply(d *logDir) error {
	l := d.logs[r.Partition]
	l.watermark = min(r.Watermark, l.end())
	return d.checkpoint()
}

// Lead makes the broker the leader of a partition in a new epoch.
func (b *Broker) Lead(partition string, epoch int32) error {
	return b.do(leadRequest{partition, epoch})
}

type leadRequest struct {
	Partition string
	Epoch     int32
}

func (r leadRequest) apply(d *logDir) error {
	l := d.logs[r.Partition]
	return l.assignEpoch(r.Epoch, l.end())
}

// Truncate removes the batch that has the offset and all later ones, as a follower does. Like
// Kafka, it does not call ftruncate if the offset is in a gap after a segment's last batch.
func (b *Broker) Truncate(partition string, offset uint64) error {
	return b.do(truncateRequest{partition, offset})
}

type truncateRequest struct {
	Partition string
	Offset    uint64
}

func (r truncateRequest) apply(d *logDir) error {
	if err := d.logs[r.Partition].truncate(r.Offset); err != nil {
		return err
	}
	return d.checkpoint()
}

// Expire raises the log start offset and deletes the segments below it, as retention and
// DeleteRecords do.
func (b *Broker) Expire(partition string, start uint64) error {
	return b.do(expireRequest{partition, start})
}

type expireRequest struct {
	Partition string
	Start     uint64
}

func (r expireRequest) apply(d *logDir) error { return d.logs[r.Partition].expire(r.Start) }

// Clean runs a pass of the log cleaner from the first segment on. groups has the number of segments that
// each output replaces. keep has the batches that survive, by base offset, as the cleaner writes them.
func (b *Broker) Clean(partition string, groups []int, keep map[uint64][]byte) error {
	return b.do(cleanRequest{partition, groups, keep})
}

type cleanRequest struct {
	Partition string
	Groups    []int
	Keep      map[uint64][]byte
}

func (r cleanRequest) apply(d *logDir) error { return d.logs[r.Partition].clean(r.Groups, r.Keep) }

// Remove deletes a replica, as after a move or the deletion of its topic.
func (b *Broker) Remove(partition string) error { return b.do(removeRequest{partition}) }

type removeRequest struct{ Partition string }

func (r removeRequest) apply(d *logDir) error { return d.remove(r.Partition) }

// Promote makes a future replica the current one.
func (b *Broker) Promote(partition string) error { return b.do(promoteRequest{partition}) }

type promoteRequest struct{ Partition string }

func (r promoteRequest) apply(d *logDir) error {
	l := d.logs[r.Partition]
	current := filepath.Join(d.root, r.Partition)
	if err := d.files.Rename(l.dir, current); err != nil {
		return err
	}
	l.dir = current
	return d.checkpoint()
}

// Read returns the whole file behind the broker's descriptor of a segment. As in Kafka, a failed
// read does not halt the broker.
func (b *Broker) Read(partition string, base uint64) ([]byte, error) {
	data, err := b.call(readRequest{partition, base})
	if err == nil && data[0] != readOK {
		return nil, errors.New(string(data[1:]))
	}
	if err != nil {
		return nil, err
	}
	return data[1:], nil
}

// The reply to a readRequest begins with one of these bytes.
const (
	readOK = iota
	readFailed
)

type readRequest struct {
	Partition string
	Base      uint64
}

func (r readRequest) apply(d *logDir) error {
	data, err := r.read(d.logs[r.Partition])
	d.data = append([]byte{readOK}, data...)
	if err != nil {
		d.data = append([]byte{readFailed}, err.Error()...)
	}
	return nil
}

func (r readRequest) read(l *log) ([]byte, error) {
	i := slices.IndexFunc(l.segments, func(s *segment) bool { return s.base == r.Base })
	if i < 0 {
		return nil, fmt.Errorf("%s has no segment %d", r.Partition, r.Base)
	}
	return vfs.ReadAll(l.segments[i].file)
}

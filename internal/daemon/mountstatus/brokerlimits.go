package mountstatus

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkalimits"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// inspectionDelay returns the time until the next inspection of the broker. It follows the cost of
// the last one, which may be nil, so that the figures of a new or starting broker are current.
func inspectionDelay(last *status.BrokerLimits) time.Duration {
	const perFile = 4 * time.Millisecond
	if last == nil {
		return time.Second
	}
	return min(max(time.Duration(last.Segments+last.OtherFiles)*perFile, time.Second), 15*time.Second)
}

// brokerLimits inspects a Kafka broker's process in the background, so that no status waits for it.
type brokerLimits struct {
	volume    *volume.Volume
	rules     *settings.Rules
	connected bool                                // the mount has a connection to Kafka
	latest    atomic.Pointer[status.BrokerLimits] // nil until the first inspection
}

func (b *brokerLimits) run(ctx context.Context) {
	for delay := time.Duration(0); clock.Sleep(ctx, delay); delay = inspectionDelay(b.latest.Load()) {
		broker := b.volume.Table.Broker()
		isKafka := broker != nil && broker.Kind() == layout.Kafka
		if isKafka && b.volume.Scanner.Remaining() == 0 {
			b.latest.Store(new(b.inspect()))
		}
	}
}

func (b *brokerLimits) inspect() status.BrokerLimits {
	var logs []kafkalimits.Log
	for _, p := range b.volume.Table.Partitions() {
		if p.Reason() != layout.NotPartition {
			logs = append(logs, b.describe(p))
		}
	}
	return kafkalimits.Inspect(b.volume.Cold.BrokerPID(), logs)
}

// describe returns how a partition grows. Internal and compacted topics count at today's size.
func (b *brokerLimits) describe(p *volume.Partition) kafkalimits.Log {
	first, count := p.FirstSegment()
	why := p.Reason()
	abandoned := why == layout.Deleted || why == layout.Stray
	if count < 2 || abandoned || why == layout.InternalTopic || p.Compacted() {
		return kafkalimits.Log{Segments: count}
	}
	use, err := first.File.Usage()
	if err != nil { // the broker has just deleted the segment
		return kafkalimits.Log{Segments: count}
	}

	// The files of a replica that Kafka has copied are newer than their records.
	shape := logShape{segments: count, segmentSize: use.Size, age: time.Since(use.Created), trimmed: first.Start > 0, connected: b.connected}
	if first.CountsAsUploaded() && first.Record.FirstTimestamp > 0 {
		shape.age = max(shape.age, time.Since(time.UnixMicro(first.Record.FirstTimestamp)))
	}
	if remote, _ := p.Survey(); remote.Segments > 0 {
		shape.segmentSize = remote.Bytes / remote.Segments
	}
	return shape.growth(b.rules.Reported(p.Name().Topic))
}

// logShape is what a partition's segments show of its growth.
type logShape struct {
	segments, segmentSize int64
	age                   time.Duration
	trimmed               bool // Kafka has begun to delete old segments
	connected             bool // Kafka will report the settings of a new topic
}

// growth extrapolates a log. topic is nil unless Kafka has reported its settings.
func (s logShape) growth(topic *clusterstate.Topic) kafkalimits.Log {
	// The first hours of a log are often a bulk load, so they are averaged over a whole day.
	days := max(s.age.Hours()/24, 1)
	if s.trimmed {
		days = max(s.age, 10*time.Minute).Hours() / 24
	}
	log := kafkalimits.Log{Segments: s.segments, PerDay: float64(s.segments-1) / days, Retained: math.Inf(1)}
	if topic == nil {
		if s.trimmed || s.connected {
			log.Retained = float64(s.segments)
		}
		return log
	}

	retention := topic.Retention()
	// An application such as Kafka Streams purges its topics itself, and sets no retention.
	purged := s.trimmed && (days < 1 || clusterstate.IsRepartition(topic.Name))
	if retention.Age < 0 && purged {
		log.Retained = float64(s.segments)
	}
	if retention.Age >= 0 {
		log.Retained = log.PerDay*retention.Age.Hours()/24 + 1
	}
	if retention.Bytes >= 0 && s.segmentSize > 0 {
		log.Retained = min(log.Retained, float64(retention.Bytes/s.segmentSize)+1)
	}
	return log
}

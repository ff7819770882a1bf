package estimate

import (
	"context"
	"math"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkalimits"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// Broker compares the segments of one Kafka broker with the limits of its process.
type Broker struct {
	Directories []string `json:"directories"`
	status.BrokerLimits
}

// Brokers returns only [Report.Brokers] for a log directory. Unlike Run, it fails if a partition
// cannot be read.
func Brokers(ctx context.Context, path string, c *config.Config) ([]Broker, error) {
	o := optionsOf(c)
	o.Progress = func(int64, int64) {}
	dirs, err := scan(ctx, []string{path}, o)
	if err != nil {
		return nil, err
	}
	for _, p := range dirs[0].partitions {
		if p.err != nil {
			return nil, p.err
		}
	}
	return brokersOf(dirs), nil
}

// brokersOf groups the Kafka directories by their broker.
func brokersOf(dirs []*logDir) (brokers []Broker) {
	byNode := map[string][]*logDir{}
	for _, d := range dirs {
		if d.broker.Kind() == layout.Kafka {
			node := d.cluster + "/" + kafka.NodeOf(kafka.ReadMeta(d.read))
			byNode[node] = append(byNode[node], d)
		}
	}
	for _, own := range byNode {
		brokers = append(brokers, describeBroker(own))
	}
	slices.SortFunc(brokers, func(a, b Broker) int { return slices.Compare(a.Directories, b.Directories) })
	return brokers
}

func describeBroker(dirs []*logDir) (b Broker) {
	var logs []kafkalimits.Log
	for _, d := range dirs {
		b.Directories = append(b.Directories, d.path)
		for _, p := range d.partitions {
			if p.err == nil {
				logs = append(logs, p.segmentGrowth())
			}
		}
	}

	// Without a process, the result says that the limit of open files is unknown.
	process, _, _ := linux.OpenerOf(filepath.Join(dirs[0].path, ".lock"))
	b.BrokerLimits = kafkalimits.Inspect(process.PID, logs)
	return b
}

// segmentGrowth assumes that a log has reached its retention once Kafka has begun to delete from it.
func (p *partition) segmentGrowth() kafkalimits.Log {
	log := kafkalimits.Log{Segments: int64(len(p.segments)), Retained: math.Inf(1)}
	if p.compacted || p.growth.rate == 0 {
		return log
	}
	log.PerDay = day.Seconds() / p.growth.rollInterval()
	if p.removes() {
		log.Retained = float64(log.Segments)
	}
	return log
}

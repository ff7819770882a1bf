package attach

import (
	"context"
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// isRepartition reports whether a topic is a repartition topic of the Kafka Streams application
// whose id is group. The application deletes such records as soon as it has committed their offsets.
func isRepartition(topic, group string) bool {
	return strings.HasPrefix(topic, group+"-") && strings.HasSuffix(topic, "-repartition")
}

// rewindRepartition begins a partition of a repartition topic at its group's restored offset, if the
// store still has all records from there on. Otherwise the report lists the offsets as skipped.
func (g *generator) rewindRepartition(ctx context.Context, d *draft, group string, o clusterstate.Offset) error {
	p := &d.Partitions[o.Partition]
	if o.Offset >= p.Start || p.Absent || g.plan.UsesHistory() || !isRepartition(d.SourceName, group) {
		return nil
	}
	q := d.source.logQuery(o.Partition)
	q.Start = new(uint64(o.Offset))
	q.KeepStart = true
	r, err := g.query(ctx, d.source, o.Partition, q)
	switch {
	case err != nil && !isDamage(err):
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	case err != nil || int64(r.End) != p.End || len(r.Losses) > len(d.logs[o.Partition].Losses):
		return nil
	}
	rewound := g.planPartition(o.Partition, r)
	rewound.Replicas = p.Replicas
	rewound.KnownEnd = p.KnownEnd
	*p = rewound
	d.logs[o.Partition] = r
	g.remark(d.Name, "the log begins at the restored offset of its Kafka Streams application, which had purged those records")
	return nil
}

package attach

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Released mounts refuse a plan with an unknown field, so a plan has the unusable log directories
// among its notes.

// placeTimeout is how long the brokers may take to report their log directories for a plan.
const placeTimeout = 30 * time.Second

// placement says where Kafka would put new replicas.
type placement struct {
	brokers  []Broker // the running ones that have a usable log directory
	unusable []attachplan.LogDir
	notes    []string // about the log directories that are unusable or unknown
}

// place asks the running brokers for their log directories. A broker that does not report them counts
// as usable, because [execution.pinLogDirs] asks again before any topic is created.
func (t Target) place(ctx context.Context, cluster *Cluster) (p placement) {
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	reported := make([]kafkaclient.LogDirs, len(cluster.Brokers))
	errs := make([]error, len(cluster.Brokers))
	var requests sync.WaitGroup
	for i, b := range cluster.Brokers {
		requests.Go(func() { reported[i], errs[i] = t.Kafka.LogDirs(ctx, b.Node) })
	}
	requests.Wait()
	for i, b := range cluster.Brokers {
		dirs, err := reported[i], errs[i]
		if err != nil {
			p.notes = append(p.notes, "the plan may use an offline or cordoned log directory: "+human.OneLine(err))
		}
		if err != nil || len(dirs.Usable()) > 0 {
			p.brokers = append(p.brokers, b)
		}
		for _, d := range dirs {
			if !d.Usable() {
				p.notes = append(p.notes, fmt.Sprintf("broker %d gets no replicas in %s, which is %s", b.Node, d.Path, d.Obstacle()))
				p.unusable = append(p.unusable, attachplan.LogDir{Node: b.Node, Path: d.Path})
			}
		}
	}
	return p
}

// avoids reports whether a mount was unusable when the plan was generated. The step that prepares a
// plan file has no connection to Kafka.
func avoids(plan *attachplan.Plan, m Mount) bool {
	return slices.Contains(plan.Target.Unusable, attachplan.LogDir{Node: m.Node, Path: m.Path})
}

// unusableError reports a log directory that has become unusable since the plan was generated.
func unusableError(node int32, dirs kafkaclient.LogDirs) error {
	return fmt.Errorf("broker %d cannot take its planned replicas, because %s; "+
		"repeat the command, or, if you use a plan file, discard it and generate a new one", node, dirs.Obstacles())
}

// chooseBrokers decides which brokers get replicas.
func (g *generator) chooseBrokers(ctx context.Context) error {
	p := g.target.place(ctx, g.cluster)
	g.brokers = p.brokers
	g.plan.Target.Unusable = p.unusable
	g.plan.Notes = append(g.plan.Notes, p.notes...)
	switch {
	case len(g.brokers) == 0:
		return fmt.Errorf("no running broker of the target cluster takes new replicas: %s; "+
			"repair a log directory, or remove one from cordoned.log.dirs", listSome(p.notes, "; "))
	case g.ReplicationFactor > len(g.brokers):
		return fmt.Errorf("--replication-factor %d: %s", g.ReplicationFactor, g.tooFewBrokers())
	}
	return ctx.Err()
}

func (g *generator) tooFewBrokers() string {
	text := "the target cluster has only " + human.Quantity(int64(len(g.brokers)), "running broker")
	if len(g.brokers) < len(g.cluster.Brokers) {
		text += " with a log directory that is neither offline nor cordoned"
	}
	return text
}

package overview

import (
	"context"
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// addRealignments reports the partitions that `tierfs realign` has begun and not finished.
func (r reader) addRealignments(ctx context.Context, c *Cluster) {
	intents, err := bucket.RealignJournal{Store: r.store, Prefix: r.prefix, Cluster: c.ID}.Intents(ctx)
	if len(intents) == 0 && err == nil {
		return
	}
	var partitions []string
	for _, in := range intents {
		partitions = append(partitions, fmt.Sprintf("%s had %v", in.Name(), in.Replicas))
	}
	p := status.Problem{
		Code: "realign-unfinished", Severity: status.SeverityWarning,
		Problem: "a realignment has not finished, so partitions may have other replicas than before: " +
			strings.Join(partitions, ", "),
		Fix: "unless the command is still running, run `tierfs realign --from STORE --bootstrap-server HOST:PORT --yes`",
	}
	if err != nil {
		p.Problem = "a realignment may not have finished, and its objects cannot be read"
		p.Detail = human.OneLine(err)
	}
	c.Problems = append(c.Problems, Problem{Problem: p, Cluster: c.ID, Affects: []string{"the cluster"}})
}

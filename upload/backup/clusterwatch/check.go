package clusterwatch

import (
	"context"
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

// Check reads the cluster's state once, as a mount does, and returns the error that its status would
// show. cluster is the id in meta.properties, or "" to accept any cluster, and topics are those of the
// log directory. With backup it also reads groups, ACLs and quotas. It saves nothing.
func Check(ctx context.Context, bootstrap, commandConfig, cluster string, topics []string, backup bool) (err error) {
	w := New(Options{LocalTopics: func() []string { return topics }, Clock: clock.New(clock.Process()), Log: slog.New(slog.DiscardHandler)})
	c := &capture{cluster: cluster, began: time.Now(), all: backup}
	c.client, err = w.connector.New(bootstrap, commandConfig, w.client...)
	if err != nil {
		return err
	}
	defer c.client.Close()

	if err := w.capture(ctx, c); err != nil {
		return err
	}
	return incomplete(w.Latest())
}

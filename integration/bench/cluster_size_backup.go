package main

import (
	"context"

	"github.com/tierfs/tierfs/upload/backup/backuptest"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// backupDownloadRows runs the real backups of all volumes, with a simulated clock and a store of their
// own. Each row has what one volume has received, plus the limit for the cluster state.
func (c *largeCluster) backupDownloadRows(ctx context.Context) ([]row, error) {
	d, err := backuptest.MeasureDownloads(ctx, backuptest.Cluster{Volumes: len(c.volumes), Replicas: c.scaled(clusterReplicas), Epochs: 5})
	downloads := func(when, goal string, bytes int64) row {
		what := "a mount's downloads for the backup in " + when + " (with the average limit for the cluster state)"
		return row{what: what, unit: "KiB", goal: goal, lefts: []float64{float64(bytes+clusterwatch.CopyRate) / 1024}}
	}
	return []row{
		downloads("an interval", "1024 KiB", d.Ordinary),
		downloads("an interval with a listing of the volumes", "1024 KiB", d.Search),
		downloads("an interval with a new topic on all brokers", "1024 KiB", d.NewTopic),
	}, err
}

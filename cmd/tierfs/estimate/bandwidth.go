package estimate

import (
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup"
)

// describeAll returns the measured directories with the load on their disks. Replicas take turns to
// upload a segment that they share, and to back up a partition, and only that replica reads the disk.
// Only the replicas in these directories are known to take part.
func describeAll(dirs []*logDir, o Options) (described []Directory) {
	replicas := countReplicas(dirs)
	for _, d := range dirs {
		described = append(described, d.describe(replicas, o))
	}
	return described
}

// countReplicas returns the number of replicas for each result of tailID and newestShared.
func countReplicas(dirs []*logDir) map[objectID]float64 {
	replicas := map[objectID]float64{}
	for _, d := range dirs {
		for _, p := range d.partitions {
			if p.err != nil || !p.uploaded {
				continue
			}
			replicas[p.tailID()]++
			if id, shared := p.newestShared(); shared {
				replicas[id]++
			}
		}
	}
	return replicas
}

// describe needs the result of countReplicas.
func (d *logDir) describe(replicas map[objectID]float64, o Options) Directory {
	var ingest, uploads, merges float64
	var evicted int64
	for _, p := range d.partitions {
		if p.err != nil {
			continue
		}
		evicted += p.moveSize
		ingest += p.growth.rate
		if !p.uploaded || p.growth.rate == 0 {
			continue
		}

		id, _ := p.newestShared()
		uploads += p.growth.rate / max(replicas[id], 1)
		if d.isBackedUp(o) {
			merges += p.growth.rate * float64(backup.MergeReads(p.tail(), o.BackupInterval)) / replicas[p.tailID()]
		}
	}

	described := Directory{Path: d.path, Layout: d.broker.Kind(), IngestRate: int64(ingest), ReadRate: int64(uploads + merges), MergeRate: int64(merges)}
	if d.broker.ReadsAllAtStartup() {
		described.Startup = status.ForecastStartup(evicted, 0, o.FetchBandwidth)
	}
	return described
}

func (d *logDir) isBackedUp(o Options) bool {
	return o.BackupInterval > 0 && d.broker.Kind() == layout.Kafka
}

// tailID is the same for all replicas of a partition.
func (p *partition) tailID() objectID { return objectID{group: p.root.cluster, partition: p.name} }

// newestShared identifies the partition's newest upload, if another replica can adopt that without a
// read. In the generic layout, every replica reads each segment to hash it.
func (p *partition) newestShared() (id objectID, shared bool) {
	if len(p.uploads) == 0 || p.root.group == "" || p.root.broker.Kind() == layout.Generic {
		return objectID{}, false
	}
	s := p.uploads[len(p.uploads)-1]
	return objectID{p.root.group, p.name, s.start, s.next, s.size}, true
}

package estimate

import (
	"math"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/housekeep/redundancy"
)

// The numbers in this file approximate what the jobs send. TestEstimateAgreesWithACountedRun compares
// their sums with real mounts, and logs the requests by kind.

const month = 30 * day

// traffic is what a store bills besides storage. Writes are PUTs and LISTs, and reads are GETs and
// HEADs. Deletions are free.
type traffic struct{ writes, reads, bytes float64 }

func (t *traffic) add(times float64, each traffic) {
	t.writes += times * each.writes
	t.reads += times * each.reads
	t.bytes += times * each.bytes
}

// timesPerMonth returns how often a job runs. An interval of 0 turns it off.
func timesPerMonth(interval time.Duration) float64 {
	if interval <= 0 {
		return 0
	}
	return float64(month) / float64(interval)
}

// busyRounds returns how many rounds have at least one of some independent events.
func busyRounds(rounds, events float64) float64 {
	if rounds == 0 {
		return 0
	}
	return rounds * (1 - math.Exp(-events/rounds))
}

// Requests per segment, including its deletion, but without manifests.
const (
	writesUnshared, readsUnshared = 2, 3
	writesFirst, readsFirst       = 9, 10 // the replica that uploads a shared segment
	writesFurther, readsFurther   = 4, 10 // every other replica
)

// Sizes in bytes of the objects that describe the logs, and of their entries, with ten leader epochs
// for each replica.
const (
	smallObject     = 400
	manifestSegment = 50  // in the manifest of a partition
	manifestReplica = 130 // in the manifest of a volume
	indexReplica    = 60
	indexPiece      = 5
	pointPartition  = 15
)

const (
	ownerCheck     = 2 // reads, before a job writes
	keysPerSegment = 5 // with its index files and three references
	// ratePerPack is the bytes per second that one pack per round carries, if a request sends 40 MiB/s.
	ratePerPack = 10 << 20
)

// rollsPerMonth returns the number of the partition's new segments.
func (p *partition) rollsPerMonth() float64 {
	if p.err != nil || !p.uploaded || p.growth.rate == 0 {
		return 0
	}
	return month.Seconds() / p.growth.rollInterval()
}

// addManifests adds the manifests of a log directory, which change with each upload and each deletion.
func (t *totals) addManifests(d *logDir, o Options) {
	rounds := timesPerMonth(o.ManifestInterval)
	if d.isBackedUp(o) {
		rounds = max(rounds, timesPerMonth(o.BackupInterval))
	}

	var changes float64
	for _, p := range d.partitions {
		n := min(rounds, 2*p.rollsPerMonth())
		t.periodic.add(n, traffic{writes: 1, bytes: smallObject + manifestSegment*float64(len(p.uploads))})
		changes += n

		if n > 0 && d.isBackedUp(o) && o.History(p.name.Topic) > 0 { // the history lists each deleted segment
			t.periodic.add(min(rounds, p.rollsPerMonth()), traffic{writes: 1, bytes: smallObject})
		}
	}
	size := smallObject + manifestReplica*float64(len(d.partitions))
	t.periodic.add(busyRounds(rounds, changes), traffic{writes: 2, reads: ownerCheck, bytes: size + smallObject}) // with a heartbeat
}

// addHousekeeping adds the jobs that a mount runs even if its broker is idle. peers is the number of
// other mounts.
func (t *totals) addHousekeeping(d *logDir, peers float64, o Options) {
	var tiered, pages float64
	for _, p := range d.partitions {
		tiered += float64(min(len(p.uploads), 1))
		pages += keysPerSegment * float64(len(p.uploads)) / objstore.PageSize
	}
	every := func(interval time.Duration, job traffic) { t.periodic.add(timesPerMonth(interval), job) }

	every(ownership.HeartbeatInterval, traffic{writes: 2, reads: ownerCheck + 1, bytes: 2 * smallObject})
	every(lifecyclewatch.CheckInterval, traffic{reads: 4})
	every(o.RecoveryTestInterval, traffic{writes: 5, reads: 15})
	every(o.SweepInterval, traffic{writes: 2 + pages, reads: ownerCheck})
	every(12*o.HousekeepingInterval, traffic{writes: 2 + 2*peers, reads: 2 * peers}) // the search for silent volumes
	if o.AsksKafka {
		every(attachplan.PollInterval, traffic{reads: 1})
	}

	switch {
	case d.group == "":
	case peers == 0:
		every(share.AloneInterval, traffic{writes: 2})
	default:
		every(share.AnnounceInterval, traffic{writes: 3, reads: peers})
		every(o.SweepInterval, traffic{writes: tiered})                                           // at most one LIST for each own shared partition
		every(o.HousekeepingInterval, traffic{writes: min(tiered, redundancy.PartitionsPerPass)}) // the sharing ratio
	}
}

// addRounds adds the rounds of a log directory's backup. Replicas take turns to upload a tail, so
// replicas has their number for each tailID.
func (t *totals) addRounds(d *logDir, peers float64, replicas map[objectID]float64, o Options) {
	var rate, bytes, merges, indexSize float64
	for _, p := range d.partitions {
		if p.rollsPerMonth() == 0 {
			continue
		}
		part := 1 / replicas[p.tailID()]
		round := backup.ForecastRound(p.tail(), o.BackupInterval)
		rate += part * p.growth.rate
		bytes += part * round.Bytes
		merges += part * round.Merges
		indexSize += indexReplica + part*round.Pieces*indexPiece
	}

	rounds := timesPerMonth(o.BackupInterval)
	if rate > 0 {
		packs := math.Ceil(rate/ratePerPack) + busyRounds(1, merges)
		t.periodic.add(rounds, traffic{writes: packs + 1, reads: ownerCheck + peers, bytes: bytes + indexSize})
	}
	t.periodic.add(rounds, traffic{reads: peers}) // HEADs of their indexes

	// One mount saves the cluster state and the recovery points, and all read its lease.
	if o.AsksKafka {
		size := 4*smallObject + 2*pointPartition*float64(len(d.partitions))
		t.periodic.add(rounds/(1+peers), traffic{writes: 4, reads: 2 * ownerCheck, bytes: size})
		t.periodic.add(rounds, traffic{reads: 2})
	}
}

// addTraffic completes the requests and the uploads of the report. The directories count as the whole
// cluster.
func (t *totals) addTraffic(dirs []*logDir, o Options) {
	replicas := countReplicas(dirs)
	peers := float64(len(dirs) - 1)
	for _, d := range dirs {
		t.addManifests(d, o)
		t.addHousekeeping(d, peers, o)
		if d.isBackedUp(o) {
			t.addRounds(d, peers, replicas, o)
		}
	}

	all := t.segments
	all.add(1, t.periodic)
	for _, bytes := range t.rolled {
		all.bytes += bytes
	}
	t.Store.UploadBytesPerMonth = int64(all.bytes)
	t.Store.WritesPerMonth, t.Store.PeriodicWritesPerMonth = int64(all.writes), int64(t.periodic.writes)
	t.Store.ReadsPerMonth, t.Store.PeriodicReadsPerMonth = int64(all.reads), int64(t.periodic.reads)
}

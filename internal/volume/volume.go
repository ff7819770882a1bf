package volume

import (
	"log/slog"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// A Volume is one open log directory. It only holds the parts, each of which has one job. The
// fields do not change after [Open], and the parts may be used in parallel.
type Volume struct {
	Table      *Table      // the partitions and files
	Namespace  *Namespace  // the broker's operations on names
	Scanner    *Scanner    // builds the table, and recovers from a crash
	Transfers  *Transfers  // uploads, evictions and rehydrations
	StoreCheck *StoreCheck // the store requests before an eviction
	Stamps     *Stamps     // spares evictions a second verification
	Startups   *Startups   // the rules for a starting broker
	Damage     *Damage     // the uploaded segments that may differ from their objects
	Repairer   *Repairer   // replaces damaged uploads
	Renewer    *Renewer    // renews references after a change of the owner
	Sweeper    *Sweeper    // finds orphans

	// These parts are in packages of their own.
	Clock     *clock.Clock // may be nil
	Pacer     *diskpacer.Pacer
	Disk      *disk.Disk
	Owner     *ownership.Manager
	Member    *membership.Member
	Cold      *coldread.Policy
	Deletions *deletion.Queue
	Collector *deletion.Collector
	Deleted   *history.Keeper
	Removals  *Removals
	Seeder    *seed.Seeder
	Tracker   *seed.Tracker

	registry      *backing.Registry
	tables        *remote.Tables
	reader        *reader.Reader
	manifests     *manifest.Builder
	markers       *markerSteps
	references    *referenceFinder
	compaction    *compactionTracker
	unlinked      *unlinkedFiles
	writeback     *writeback
	owned         *ownedVolume
	seeded        *seededVolume
	deletedTopics *deletedTopics

	// resuming has an element while Resume is due and not running, and is closed after its success.
	resuming       chan struct{}
	releaseUploads func() // ends the retention of all uploads until then

	opt Options
	log *slog.Logger
}

// Close releases the volume's lock, unless a duplicate of [disk.Disk.LockFD] is still open. The
// caller must have stopped all users of the volume.
func (v *Volume) Close() error {
	v.Cold.Close()
	v.Scanner.close()
	v.Tracker.Close()
	v.unlinked.close()
	v.Disk.Close()
	return nil
}

// Ping acquires and releases, one at a time, every lock of the volume and its components that
// guards only memory. The daemon's liveness probe calls it: if Ping does not return, the volume is
// deadlocked.
//
// Ping skips the locks that are held across I/O. The supervisor kills a daemon whose probe blocks,
// and a restart does not help against a slow disk or an unreachable store. TestPing finds every
// mutex that is reachable from a Volume, and lists the skipped locks with their reasons.
func (v *Volume) Ping() {
	linux.PingLocks(v.Table.mu.RLocker(), &v.Table.watches.mu)
	linux.PingLocks(&v.StoreCheck.mu, &v.Repairer.mu, &v.Renewer.mu, &v.Scanner.mu, &v.unlinked.mu, &v.Removals.mu, &v.Damage.mu,
		&v.Damage.missing.mu)
	v.registry.Ping()
	v.Owner.Ping()
	v.Pacer.Ping()
	v.Owner.Clock().Ping()
	v.Cold.Ping()
	v.Member.Ping()
	v.Deletions.Ping()
	v.Deleted.Ping()
	v.Removals.Recent.Ping()
}

// Manifest returns the volume's manifest, without a timestamp, and its key.
func (v *Volume) Manifest() (m *bucket.VolumeManifest, key string, err error) {
	broker := v.Table.Broker()
	var partitions []func() manifest.Snapshot
	for _, p := range v.Table.Partitions() {
		partitions = append(partitions, p.manifestSnapshot)
	}
	return v.manifests.Volume(broker, partitions)
}

// HasBackup reports whether the volume keeps anything that is removed from it.
func (v *Volume) HasBackup() bool { return v.Deleted.Enabled() || v.opt.History != nil }

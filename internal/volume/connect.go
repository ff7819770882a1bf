package volume

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ptrset"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/internal/volume/sweep"
	"github.com/tierfs/tierfs/marker"
)

// newVolume creates the parts that need no disk. The five parts of the core call each other, so it
// only allocates them, and connectCore fills them in. So does owned, which the ownership needs first.
func newVolume(opt Options) *Volume {
	v := &Volume{
		Table: new(Table), Namespace: new(Namespace), Scanner: new(Scanner), Transfers: new(Transfers), Damage: new(Damage),
		owned: new(ownedVolume), Pacer: cmp.Or(opt.Pacer, diskpacer.New(nil)), opt: opt, log: opt.Log,
	}
	v.seeded = &seededVolume{table: v.Table, namespace: v.Namespace, scanner: v.Scanner}

	cold := coldread.Options{
		Cache: opt.Cache, Rules: v.Table.Broker, Root: opt.Root, Startups: opt.Starts,
		Timeout: opt.FetchTimeout, ShortTimeout: opt.BusyTimeout, MaxBlocked: opt.MaxBlocked, Deny: opt.Deny,
	}
	if opt.Cache != nil {
		cold.PrefetchTargets = opt.Cache.PrefetchHeaders
		cold.Lender = opt.Cache
	}
	v.Cold = coldread.New(cold)
	if v.log == nil {
		v.log = slog.New(slog.DiscardHandler)
	}
	v.writeback = &writeback{enabled: opt.Writeback, fsync: opt.Flush, resize: opt.Resize, writeFile: opt.WriteFile, log: v.log}
	return v
}

// createStoreParts creates the parts that use the store, and therefore need the volume's identity.
func (v *Volume) createStoreParts() {
	opt := v.opt
	v.Member = membership.New(membership.Options{
		Sharing: opt.Share, Store: opt.Store, Prefix: opt.Prefix, Unconditional: opt.Unconditional,
		Owner: v.Owner, Registry: v.registry, Broker: v.Table.Broker, Partitions: v.Table.replicaPaths,
		Cluster: func() string { return v.Identity().Cluster },
	})
	v.reader = reader.New(reader.Options{
		Disk: v.Disk, Registry: v.registry, Store: opt.Store, Cache: opt.Cache, Tables: v.tables, Group: v.Member.Group,
		Cold: v.Cold, Broker: v.Table.Broker, TopicOf: v.Table.topicOf, Log: v.log,
	})
	v.manifests = manifest.New(manifest.Options{Disk: v.Disk, Registry: v.registry, Owner: v.Owner, Store: opt.Store, Prefix: opt.Prefix, Log: v.log})
	v.Seeder = seed.NewSeeder(seed.SeederOptions{
		Table: v.seeded, Tracker: v.Tracker, Disk: v.Disk, Registry: v.registry, Owner: v.Owner, Member: v.Member,
		Deletions: v.Deletions, Reader: v.reader, HasCache: opt.Cache != nil, Prefix: opt.Prefix, Log: v.log,
		IndexMemory: cmp.Or(opt.IndexMemory, seed.DefaultIndexMemory),
	})
	v.references = &referenceFinder{
		table: v.Table, scanner: v.Scanner, damage: v.Damage, disk: v.Disk, registry: v.registry, deletions: v.Deletions, log: v.log,
	}
	v.Collector = v.newCollector()
}

// newCollector connects a garbage collector to the volume's segment table and ownership.
func (v *Volume) newCollector() *deletion.Collector {
	return deletion.NewCollector(deletion.Options{
		Queue: v.Deletions, Store: v.opt.Store, Group: v.Member.Group, Point: v.Disk.Point, Log: v.log, Metrics: v.opt.Metrics,
		Table: deletion.Table{
			Usage: v.references.inUse, Registration: v.registry.Lookup, Uncache: v.reader.Uncache, ForgetInode: v.unlinked.forget,
			ForgetIncarnations: func(ctx context.Context, of []marker.Incarnation) {
				v.manifests.Delete(ctx, v.references.forgetIncarnations(of))
			},
		},
		Ownership: deletion.Ownership{
			Check: v.Owner.CheckDeletion, Inherited: v.Owner.Inherited, IsClone: v.Owner.IsClone,
			Sharing: func() bool { return v.Member.GroupName() != "" },
		},
	})
}

// createSteps creates the parts that the core calls, each after those that it needs.
func (v *Volume) createSteps() {
	v.Stamps = &Stamps{disk: v.Disk, owner: v.Owner, log: v.log}
	v.Startups = &Startups{disk: v.Disk, tracker: v.Tracker, cold: v.Cold, log: v.log}
	v.StoreCheck = &StoreCheck{
		reader: v.reader, group: v.Member.Group, owner: v.Owner, registry: v.registry, tables: v.tables,
		store: v.opt.Store, log: v.log, archivedLog: rate.Sometimes{Interval: archivedBackoff},
	}
	v.compaction = &compactionTracker{
		table: v.Table, manifests: v.manifests, disk: v.Disk, registry: v.registry, rule: v.opt.Compaction, log: v.log,
	}
	v.markers = &markerSteps{
		table: v.Table, damage: v.Damage, disk: v.Disk, startFiles: v.reader.StartFiles, deletions: v.Deletions,
		unlinked: v.unlinked, log: v.log,
	}
	v.Repairer = &Repairer{
		transfers: v.Transfers, markers: v.markers, disk: v.Disk, reader: v.reader,
		owner: v.Owner, registry: v.registry, deletions: v.Deletions, store: v.opt.Store, log: v.log,
	}
	v.Renewer = &Renewer{
		table: v.Table, scanner: v.Scanner, transfers: v.Transfers, markers: v.markers, disk: v.Disk,
		group: v.Member.Group, owner: v.Owner, registry: v.registry, log: v.log, renewed: map[marker.RefID]bool{},
	}
}

// createHistoryParts creates the parts that need the history's keeper.
func (v *Volume) createHistoryParts() {
	v.Removals = &Removals{
		Recent: history.NewRecent[*Partition](), table: v.Table, names: v.Namespace, disk: v.Disk, registry: v.registry,
		owner: v.Owner, keeper: v.Deleted, manifests: v.manifests, log: v.log, seen: map[linux.Handle]bool{},
	}
	v.deletedTopics = &deletedTopics{
		table: v.Table, damage: v.Damage, manifests: v.manifests, disk: v.Disk, owner: v.Owner,
		deleted: v.Deleted, store: v.opt.Store, log: v.log, compared: map[string]bool{}, removed: make(chan struct{}, 1),
	}
	v.Sweeper = &Sweeper{
		table: v.Table, scanner: v.Scanner, transfers: v.Transfers, repairer: v.Repairer,
		references: v.references, member: v.Member, group: v.Member.Group,
		Orphans: &sweep.Orphans{
			Table: sweptTable{v.Table, v.references}, Disk: v.Disk, Owner: v.Owner, Registry: v.registry,
			Deletions: v.Deletions, History: v.Deleted, Prefix: v.opt.Prefix, MaxPending: v.opt.DeletePending,
		},
	}
}

// connectCore fills in the parts that newVolume has allocated.
func (v *Volume) connectCore() {
	*v.Table = Table{
		disk: v.Disk, registry: v.registry, deletions: v.Deletions, unlinked: v.unlinked, writeback: v.writeback,
		cache: v.opt.Cache, scanner: v.Scanner, compaction: v.compaction, damage: v.Damage,
		layout: v.opt.Layout, quietTime: v.opt.QuietTime, log: v.log,
		reader: v.reader, manifests: v.manifests, cold: v.Cold, stamps: v.Stamps, startups: v.Startups,
		storeCheck: v.StoreCheck, makeMutable: v.Transfers.makeMutable, suspectUpload: v.Repairer.suspect,
		moveThrottle: moveThrottle{logLimit: rate.Sometimes{Interval: moveLogInterval}},
		files:        ptrset.New((*File).Handle), partitions: map[linux.Handle]*Partition{}, copying: map[string]bool{},
	}
	v.Scanner.scanParts = scanParts{
		table: v.Table, damage: v.Damage, stamps: v.Stamps, markers: v.markers, references: v.references,
		compaction: v.compaction, removals: v.Removals, disk: v.Disk, reader: v.reader, startFiles: v.reader.StartFiles,
		tracker: v.Tracker, registry: v.registry, deletions: v.Deletions, unlinked: v.unlinked,
		background: v.opt.Behind, takeover: v.opt.Takeover, handedBack: v.opt.HandedBack || v.Disk.Housekeeping.Read().HandedBack,
		scanGate: v.opt.scanGate, takeoverCompareLimit: v.opt.takeoverCompareLimit, log: v.log,
	}
	*v.Namespace = Namespace{
		table: v.Table, scanner: v.Scanner, transfers: v.Transfers, damage: v.Damage, stamps: v.Stamps,
		markers: v.markers, compaction: v.compaction, deletedTopics: v.deletedTopics, removals: v.Removals,
		manifests: v.manifests, disk: v.Disk, startFiles: v.reader.StartFiles, tracker: v.Tracker,
		deletions: v.Deletions, unlinked: v.unlinked, metrics: v.opt.Metrics, log: v.log,
	}
	*v.Transfers = Transfers{
		table: v.Table, damage: v.Damage, stamps: v.Stamps, markers: v.markers, storeCheck: v.StoreCheck,
		repairer: v.Repairer, renewer: v.Renewer, compaction: v.compaction, disk: v.Disk, reader: v.reader,
		startFiles: v.reader.StartFiles, member: v.Member, group: v.Member.Group, owner: v.Owner, registry: v.registry,
		deletions: v.Deletions, unlinked: v.unlinked, writeback: v.writeback, store: v.opt.Store, cache: v.opt.Cache,
		metrics: v.opt.Metrics, prefix: v.opt.Prefix, log: v.log, digests: runningDigests{count: new(atomic.Int32)},
	}
	*v.Damage = Damage{
		table: v.Table, names: v.Namespace, markers: v.markers, removals: v.Removals, disk: v.Disk, reader: v.reader,
		writeback: v.writeback, log: v.log, wake: make(chan struct{}, 1), suspects: map[*File]suspectState{},
	}
	*v.owned = ownedVolume{
		table: v.Table, scanner: v.Scanner, transfers: v.Transfers, renewer: v.Renewer, stamps: v.Stamps, disk: v.Disk,
		group: v.Member.Group, registry: v.registry, store: v.opt.Store,
	}
}

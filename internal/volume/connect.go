package volume

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpace"
	"github.com/tierfs/tierfs/internal/volume/coldread"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ptrset"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/internal/volume/sweep"
	"github.com/tierfs/tierfs/marker"
)

// newVolume allocates the parts of this package, so that they can refer to each other before
// connect initializes them. It creates the parts that need no disk.
func newVolume(opt Options) *Volume {
	v := &Volume{
		Table: new(Table), Namespace: new(Namespace), Scanner: new(Scanner), Transfers: new(Transfers),
		StoreCheck: new(StoreCheck), Startups: new(Startups), Repairer: new(Repairer), Renewer: new(Renewer), Sweeper: new(Sweeper),
		markers: new(markerSteps), references: new(referenceFinder), compaction: new(compactionTracker),
		owned: new(ownedVolume), seeded: new(seededVolume), deletedTopics: new(deletedTopics), Removals: newRemovals(),
		Stamps: new(Stamps), Damage: new(Damage), Pacer: cmp.Or(opt.Pacer, diskpace.New(nil)), opt: opt, log: opt.Log,
	}
	cold := coldread.Options{
		Cache: opt.Cache, Rules: v.Table.Broker, Root: opt.Root, Startups: opt.Starts, Log: opt.Log,
		Timeout: opt.FetchTimeout, ShortTimeout: opt.BusyTimeout, MaxBlocked: opt.MaxBlocked, Deny: opt.Deny, Recover: opt.RecoverReads,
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

// connect gives each part of this package the other parts and the options that it uses.
func (v *Volume) connect() {
	v.connectLocalParts()
	v.connectStoreParts()
}

// connectLocalParts connects the parts that keep the segment table and the backing directory in step.
func (v *Volume) connectLocalParts() {
	*v.Table = Table{
		scanner: v.Scanner, compaction: v.compaction, disk: v.Disk, registry: v.registry, deletions: v.Deletions,
		unlinked: v.unlinked, writeback: v.writeback, cache: v.opt.Cache, layout: v.opt.Layout,
		quietTime: v.opt.QuietTime, log: v.log, files: ptrset.New((*File).Handle),
		partitions: map[linux.Handle]*Partition{}, copying: map[string]bool{},
	}
	v.Table.delegates = delegates{
		transfers: v.Transfers, storeCheck: v.StoreCheck, startups: v.Startups, repairer: v.Repairer,
		reader: v.reader, manifests: v.manifests, cold: v.Cold, stamps: v.Stamps, damage: v.Damage,
		moveThrottle: moveThrottle{logLimit: rate.Sometimes{Interval: moveLogInterval}},
	}
	v.Scanner.scanParts = scanParts{
		table: v.Table, markers: v.markers, references: v.references, compaction: v.compaction, disk: v.Disk,
		reader: v.reader, startFiles: v.reader.StartFiles, tracker: v.Tracker, registry: v.registry,
		deletions: v.Deletions, unlinked: v.unlinked, background: v.opt.Behind, takeover: v.opt.Takeover,
		handedBack: v.opt.HandedBack || v.Disk.Housekeeping.Read().HandedBack,
		removals:   v.Removals, scanGate: v.opt.scanGate, takeoverCompareLimit: v.opt.takeoverCompareLimit, log: v.log,
	}
	*v.Namespace = Namespace{
		table: v.Table, scanner: v.Scanner, markers: v.markers, compaction: v.compaction,
		deletedTopics: v.deletedTopics, removals: v.Removals, disk: v.Disk, startFiles: v.reader.StartFiles, tracker: v.Tracker,
		deletions: v.Deletions, unlinked: v.unlinked, metrics: v.opt.Metrics, log: v.log,
	}
	*v.markers = markerSteps{
		table: v.Table, disk: v.Disk, startFiles: v.reader.StartFiles, deletions: v.Deletions,
		unlinked: v.unlinked, log: v.log,
	}
	*v.Stamps = Stamps{disk: v.Disk, owner: v.Owner, log: v.log}
	*v.Damage = Damage{
		table: v.Table, markers: v.markers, disk: v.Disk, reader: v.reader, writeback: v.writeback, log: v.log,
		removals: v.Removals, names: v.Namespace, wake: make(chan struct{}, 1), suspects: map[*File]suspectState{},
	}
	*v.Startups = Startups{disk: v.Disk, tracker: v.Tracker, cold: v.Cold, log: v.log}
	*v.references = referenceFinder{
		table: v.Table, scanner: v.Scanner, disk: v.Disk, registry: v.registry, deletions: v.Deletions,
		log: v.log,
	}
	*v.compaction = compactionTracker{table: v.Table, disk: v.Disk, registry: v.registry, rule: v.opt.Compaction, log: v.log}
	*v.seeded = seededVolume{table: v.Table, namespace: v.Namespace, scanner: v.Scanner}
}

// connectStoreParts connects the parts that send requests to the store.
func (v *Volume) connectStoreParts() {
	*v.Transfers = Transfers{
		table: v.Table, markers: v.markers, storeCheck: v.StoreCheck, repairer: v.Repairer, renewer: v.Renewer, damage: v.Damage,
		compaction: v.compaction, disk: v.Disk, reader: v.reader, startFiles: v.reader.StartFiles,
		member: v.Member, group: v.Member.Group, owner: v.Owner, registry: v.registry, deletions: v.Deletions,
		unlinked: v.unlinked, writeback: v.writeback, store: v.opt.Store, cache: v.opt.Cache,
		metrics: v.opt.Metrics, prefix: v.opt.Prefix, log: v.log, digests: runningDigests{count: new(atomic.Int32)},
	}
	*v.StoreCheck = StoreCheck{
		reader: v.reader, group: v.Member.Group, owner: v.Owner, registry: v.registry, tables: v.tables,
		store: v.opt.Store, log: v.log, archivedLog: rate.Sometimes{Interval: archivedBackoff},
	}
	*v.Repairer = Repairer{
		transfers: v.Transfers, markers: v.markers, disk: v.Disk, reader: v.reader,
		owner: v.Owner, registry: v.registry, deletions: v.Deletions, store: v.opt.Store, log: v.log,
	}
	*v.Renewer = Renewer{
		table: v.Table, scanner: v.Scanner, transfers: v.Transfers, markers: v.markers, disk: v.Disk,
		group: v.Member.Group, owner: v.Owner, registry: v.registry, log: v.log, renewed: map[marker.RefID]bool{},
	}
	*v.Sweeper = Sweeper{
		table: v.Table, scanner: v.Scanner, transfers: v.Transfers, repairer: v.Repairer,
		references: v.references, member: v.Member, group: v.Member.Group,
		Orphans: &sweep.Orphans{
			Table: sweptTable{v.Table, v.references}, Disk: v.Disk, Owner: v.Owner, Registry: v.registry,
			Deletions: v.Deletions, Prefix: v.opt.Prefix, MaxPending: v.opt.DeletePending,
		},
	}
	*v.owned = ownedVolume{
		table: v.Table, scanner: v.Scanner, transfers: v.Transfers, renewer: v.Renewer, disk: v.Disk,
		group: v.Member.Group, registry: v.registry, store: v.opt.Store,
	}
	*v.deletedTopics = deletedTopics{
		table: v.Table, references: v.references, disk: v.Disk, owner: v.Owner, registry: v.registry,
		deletions: v.Deletions, store: v.opt.Store, log: v.log, compared: map[string]bool{},
	}
}

package disaster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/testutil/clocktest"
	"github.com/tierfs/tierfs/internal/testutil/uploadtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/evict"
	"github.com/tierfs/tierfs/upload/housekeep"
)

const (
	clusterID = "MkU3OEVBNTcwNTJENDM2Qk"

	// The delays are shorter than the defaults, because simulated time costs CPU time.
	manifestInterval = time.Minute
	deleteGrace      = 5 * time.Minute
	shareWait        = 2 * time.Minute
	sweepInterval    = 15 * time.Minute
	fetchTimeout     = 2 * time.Second
)

// broker is a Kafka node with one log directory, and the volume of that directory.
type broker struct {
	w       *world
	name    string // of the volume
	node    int
	cluster string // empty for clusterID
	prefix  string
	shares  bool
	evicts  bool
	clone   bool // a rehearsal, a copied disk or a broker with an attached topic, which is not part of the cluster

	machine clocktest.Machine

	compacts bool // all its topics are compacted

	dir       string // "" if the disk is lost
	replicas  map[string]*replica
	discarded []string // directories that wait for their deletion
	unlinks   []delayedUnlink
	removed   map[replicaKey]replicaState // see brokerState
	written   map[string]string           // the checkpoints in the root
	needs     map[string]string           // keys of the objects that its markers name, and their segments
	leftOut   []*object                   // usable segments of partitions that a restore has left out
	lastHad   map[*partition]time.Time    // when it last had a directory of the partition
	attached  string                      // the directory of an attached topic, which has no replica in the model
	stopped   time.Time
	restored  time.Time
	replaced  bool  // a new volume has taken its name
	collected bool  // gc has deleted the volume
	gcErr     error // why gc has left some of its objects
	inherited bool  // a restore of the new volume may have adopted its objects
	state     atomic.Pointer[brokerState]

	roundState atomic.Pointer[brokerState] // the state that the backup's last round has read

	lastRemovals []recentRemoval // in the directories that it has removed

	*mount // nil while the broker is down
}

// mount is what a tierfs daemon has open.
type mount struct {
	root, cacheDir int
	cache          *chunkcache.Cache
	volume         *volume.Volume
	lock           *volume.File // Kafka's .lock
	background     *upload.Background
	manifests      *upload.Manifests
	backup         *backup.Backup // may be nil
	cancel         context.CancelFunc
	loops          sync.WaitGroup
}

func (b *broker) running() bool { return b.mount != nil }

func (b *broker) store() *bucket.Bucket {
	store := bucket.Plain(client{b.w.bucket.store, b.w.bucket, b})
	if b.w.settings != nil {
		store = b.w.settings.attach(store, b.name)
	}
	return store.WithKeys(scheduledKeys{store.Keys(), b.w.scheduler})
}

func (b *broker) newDisk() {
	if b.lastHad == nil {
		b.lastHad = map[*partition]time.Time{}
		b.removed = map[replicaKey]replicaState{}
	}
	b.unlinks = nil
	b.dir, b.replicas, b.discarded, b.written = b.w.newDir(), map[string]*replica{}, nil, map[string]string{}
}

// open opens the volume with an empty cache. Nothing runs in the background yet.
func (b *broker) open() {
	w, m := b.w, &mount{}
	m.root, m.cacheDir = w.openDir(b.dir), w.openDir(w.newDir())
	b.mount = m
	var err error
	m.cache, err = chunkcache.New(chunkcache.Options{
		Dir: m.cacheDir, Store: b.store(), ChunkSize: 1 << 20, Size: 8 << 20, SizePercent: 100, Memory: 1 << 20,
	})
	w.must(err)
	options := volume.Options{
		Root: m.root, Layout: "kafka", Store: b.store(), Cache: m.cache, Prefix: b.prefix, Name: b.name,
		Location:    location(b.prefix),
		DeleteGrace: cmp.Or(w.deleteGrace, deleteGrace), FetchTimeout: fetchTimeout, Log: w.logger(b.name),
		Clock: b.machine.NewClock(),
	}
	w.clocks.startedWrong = w.clocks.startedWrong || b.machine.Ahead() != 0
	if w.period > 0 {
		options.History = w.periodOf
		options.Compaction = func(string, string) retention.Compaction { return retention.Compaction{Upload: true} }
	}
	if b.compacts {
		options.Compaction = func(string, string) retention.Compaction {
			return retention.Compaction{Upload: true, Policy: retention.PolicyCompact}
		}
	}
	if w.backup {
		options.KeepDeleted = keepDeleted
	}
	if b.shares {
		options.Share = membership.Sharing{Group: membership.ByCluster, Prefix: b.prefix, Asked: true, Wait: shareWait}
	}
	options.Log = bugtest.Fatal(options.Log)
	m.volume, err = volume.Open(w.t.Context(), options)
	w.must(err)
	_ = m.volume.Owner.Check(w.t.Context()) // a copied disk is not the owner
}

// start mounts the directory if necessary, and starts Kafka and the background work.
func (b *broker) start() {
	if b.mount == nil {
		b.open()
	}
	if _, err := os.Stat(filepath.Join(b.dir, "meta.properties")); err != nil {
		b.write("", "meta.properties", fmt.Appendf(nil, "version=1\ncluster.id=%s\nnode.id=%d\n", cmp.Or(b.cluster, clusterID), b.node))
	}
	b.write("", ".lock", nil)
	b.lock = b.openForBroker("", ".lock")
	b.unlinkDue(time.Now().Add(unlinkDelay))
	rule := evict.Rule{Tiered: true, Age: 1000 * time.Hour, Size: evict.Unlimited}
	if b.evicts {
		rule.Age = time.Minute
	}
	b.background = uploadtest.New(upload.Options{
		Volume: b.volume, Store: b.store(), ConditionalWrites: true, Log: b.w.logger(b.name),
		Features:  func() objstore.Features { return objstore.Features{EnforcesChecksum: true, ConditionalPut: true} },
		Retention: evict.Retention{For: func(string) evict.Rule { return rule }},
		Disk:      func() (evict.Disk, error) { return evict.Disk{Used: 1, Total: 100}, nil },
		Housekeeping: housekeep.Options{
			Store: b.store(), Prefix: b.prefix, Interval: 5 * time.Minute, Requests: 5000,
			SweepInterval: sweepInterval, VerifyInterval: sweepInterval, MinAge: sweepInterval,
		},
	})
	m := b.mount
	m.manifests = m.background.Manifests(manifestInterval)
	ctx, cancel := context.WithCancel(b.w.t.Context())
	m.cancel = cancel
	m.loops.Go(func() { m.manifests.Run(b.scheduled(ctx, "manifests")) })
	b.w.scheduler.yield() // both loops begin by taking the lock of the manifests

	m.loops.Go(func() { _ = m.background.Run(b.scheduled(ctx, "background")) }) // it only returns nil
	b.w.scheduler.yield()

	if b.w.backup {
		m.backup = b.newBackup()
		m.loops.Go(func() { m.backup.Run(b.scheduled(ctx, "backup")) })
	}
	b.w.scheduler.yield()
}

// shutDown writes what Kafka writes at a clean shutdown. The broker must not start again.
func (b *broker) shutDown() {
	b.checkpoint()
	b.write("", ".kafka_cleanshutdown", []byte(`{"version":0,"brokerEpoch":1}`))
}

// stop ends the broker and its mount. Only a clean unmount writes the last manifests.
func (b *broker) stop(clean bool) {
	m := b.mount
	if m == nil {
		return
	}
	if m.cancel != nil {
		m.cancel()
		m.loops.Wait()
		if clean {
			m.manifests.Finish(b.w.t.Context())
		}
		if clean && m.backup != nil {
			_ = m.backup.Finish(b.w.t.Context()) // a copied disk is not the owner
		}
	}
	if m.lock != nil {
		m.lock.Closed(true)
		m.lock.Release()
	}
	if m.volume != nil {
		b.noteNeeds()
		_ = m.volume.Close()
	}
	if m.cache != nil {
		_ = m.cache.Close()
	}
	_, _ = unix.Close(m.root), unix.Close(m.cacheDir)
	b.mount, b.stopped = nil, time.Now()
	for _, r := range b.replicas {
		b.lastHad[r.partition] = b.stopped
	}
	b.interrupt()
}

// noteNeeds records which objects the volume's markers name.
func (b *broker) noteNeeds() {
	b.needs = map[string]string{}
	for _, p := range b.volume.Table.Partitions() {
		for _, s := range p.Segments() {
			if key := b.volume.Table.ObjectKey(s); key != "" && (b.replicas[p.Path()] != nil || p.Path() == b.attached) {
				b.needs[key] = p.Path() + "/" + s.Name()
			}
		}
	}
}

func (b *broker) sortedReplicas() (replicas []*replica) {
	for _, name := range slices.Sorted(maps.Keys(b.replicas)) {
		replicas = append(replicas, b.replicas[name])
	}
	return replicas
}

// discard renames a partition's directory for deletion.
func (b *broker) discard(name string) {
	b.w.serial++
	renamed := fmt.Sprintf("%s.%032x-delete", name, b.w.serial)
	b.rename("", name, renamed)
	b.discarded = append(b.discarded, renamed)
	b.unlinks = filter(b.unlinks, func(u delayedUnlink) bool { return u.dir != name })
}

// cleanUp is Kafka's periodic deletion of segments and directories.
func (b *broker) cleanUp() {
	for _, r := range b.sortedReplicas() {
		r.deleteOldSegments()
	}
	for _, dir := range b.discarded {
		b.removeDir(dir)
	}
	b.discarded = nil
}

// checkpoint writes the checkpoints in the root, and publishes the state for the ledger.
func (b *broker) checkpoint() {
	lines := map[string][]string{}
	state := &brokerState{replicas: map[string]replicaState{}, removed: maps.Clone(b.removed)}
	for _, r := range b.sortedReplicas() {
		name := r.partition.name
		b.lastHad[r.partition] = time.Now()
		lines[recoveryPointFile] = append(lines[recoveryPointFile], offsetLine(name, r.active().base))
		lines[highWatermarkFile] = append(lines[highWatermarkFile], offsetLine(name, r.tip.end()))
		if r.start > r.segments[0].base { // Kafka leaves the others out
			lines[logStartFile] = append(lines[logStartFile], offsetLine(name, r.start))
		}
		state.replicas[name] = r.state()
	}
	for _, name := range []string{recoveryPointFile, highWatermarkFile, logStartFile} {
		if data := checkpointFile(lines[name]); b.written[name] != string(data) {
			b.replace("", name, data)
			b.written[name] = string(data)
		}
	}
	b.state.Store(state)
}

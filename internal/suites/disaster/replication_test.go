//go:build ci

package disaster

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// maxLag is the longest time that a change takes to reach the copy of the bucket.
const maxLag = 15 * time.Minute

// TestReplicatedBucket loses the bucket, and recovers from a copy that gets each change up to maxLag
// late. Every other seed has a compacted topic.
func TestReplicatedBucket(t *testing.T) { forSeeds(t, max(*seedCount/25, 1), runReplicatedSeed) }

// In this seed the copy lacks a part of the leader's compacted log, and the follower's ends earlier.
func TestReplicatedBucketWithShorterReplica(t *testing.T) {
	runReplicatedSeed(t, prepareSeeds(t), 69000007)
}

// In this seed the copy lacks a part of the compacted log, and the segment after its earlier version.
func TestReplicatedBucketWithoutRecentVersion(t *testing.T) {
	runReplicatedSeed(t, prepareSeeds(t), 208200057)
}

// In this seed a replica moves away and back, and the copy's clock is behind.
func TestReplicatedBucketWithReturnedReplica(t *testing.T) {
	runReplicatedSeed(t, prepareSeeds(t), 320300030)
}

func runReplicatedSeed(t *testing.T, ids *bubble.IDs, seed uint64) *world {
	return runWorld(t, ids, seed, func(w *world) {
		w.backup = true
		w.deleteGrace = time.Hour // the default; it must exceed the lag
		r := &replication{world: w}
		if seed%2 == 0 {
			r.runPlain()
		} else {
			r.runCompacted()
		}
	})
}

// replication is a world with one partition.
type replication struct {
	*world
	table   *table // nil unless the topic is compacted
	secured []securedEnd
}

// securedEnd says that the original bucket had the offsets below end at a time.
type securedEnd struct {
	at       time.Time
	end      uint64
	replicas map[*broker]*replica // those in sync
}

func (r *replication) runPlain() {
	r.names = []string{"a-0"}
	r.createCluster()
	optional := []event{{1, r.applyRetention}, {1, r.deleteRecords}, {1, r.changeLeader}, {2, r.partBoundaries}, {2, r.stopOrStart}, {2, r.reassign}}
	r.runEvents(append(filter(optional, func(event) bool { return r.chance(50) }), event{6, r.produceAny}, event{1, r.trickle}))
}

func (r *replication) runCompacted() {
	r.period = 24 * time.Hour
	all := newTables(r.world)
	r.table = all[0]
	clean := func() {
		if t := pick(r.world, all); t.tip != nil {
			t.partition.compacted = true
			t.clean(r.waitAny)
		}
	}
	r.runEvents([]event{{6, r.table.produceAndEnd}, {5, clean}, {1, r.partBoundaries}})
}

// trickle appends to the active segment in so many intervals that the backup merges the pieces.
func (r *replication) trickle() {
	p := r.onlinePartition()
	if p == nil {
		return
	}
	for _, b := range p.inSync() {
		defer func(one *replica, before int) { one.rollAfter = before }(b.replicas[p.name], b.replicas[p.name].rollAfter)
		b.replicas[p.name].rollAfter = 1000
	}
	for range 42 {
		b := p.newBatch(plainData, 1, 1)
		r.serial++
		b.data = b.encode(r.serial)
		r.bucket.register(b)
		p.leader.replicas[p.name].append([]*batch{b})
		r.settle()
		r.sleep(backupInterval)
		if b.base%10 == 0 {
			r.pause(backupBound + time.Second)
		}
	}
}

func (r *replication) pause(d time.Duration) {
	r.wait(d)
	p := r.partitions[0]
	s := securedEnd{time.Now(), p.secured.end(), map[*broker]*replica{}}
	for _, b := range p.inSync() {
		s.replicas[b] = b.replicas[p.name]
	}
	r.secured = append(r.secured, s)
}

func (r *replication) runEvents(events []event) {
	for range 12 {
		r.apply(events)
		r.pause(pick(r.world, []time.Duration{40, 130, 130, 450, 800}) * time.Second)
		for i := 0; i < 4 && !r.t.Failed(); i++ {
			r.judgeCopy(r.lateCopy(i), i == 0)
		}
	}
}

// lateCopy returns a bucket in which each key is as it was at a time of its own, up to maxLag ago.
func (r *replication) lateCopy(variant int) *testBucket {
	copied := &testBucket{store: sim.New(sim.Options{}), objects: ledger{}, batches: r.bucket.batches}
	for key, o := range r.bucket.ledger() {
		hash := bubble.Hash(r.seed, time.Now().UnixNano(), variant, bubble.WithoutIDs(key), o.time.UnixNano()) >> 20
		lag := []time.Duration{0, maxLag, time.Duration(hash) % maxLag}[hash%3]
		at := time.Now().Add(-lag)
		for o != nil && o.time.After(at) {
			o = o.previous
		}
		if o == nil || (o.deletedBy != nil && !o.deleted.After(at)) {
			continue
		}
		copied.objects[key] = new(*o)
		r.must(storetest.ErrOf(copied.store.Put(r.t.Context(), key, objstore.BytesBody(o.data), objstore.PutOptions{Metadata: o.metadata})))
		if variant%2 == 0 { // some services keep the time of the original, and others do not
			lag = 0
		}
		if variant == 0 { // the heartbeats have expired, so a restore leaves nothing to other replicas
			lag = -time.Hour
		}
		copied.store.Touch(key, o.time.Add(lag))
	}
	return copied
}

// judgeCopy checks the log that an attach gets from a copy, and optionally that of a restore.
func (r *replication) judgeCopy(copied *testBucket, restores bool) {
	var due uint64
	var replicas map[*broker]*replica
	for _, s := range filter(r.secured, func(s securedEnd) bool { return time.Since(s.at) >= maxLag }) {
		due, replicas = s.end, s.replicas
	}
	ctx, p := r.t.Context(), r.partitions[0]
	if due <= p.everDeleted() {
		return
	}
	c, err := catalog.Open(ctx, catalog.Options{Store: bucket.Plain(copied.store), Prefix: r.prefix, SharePrefix: r.prefix})
	r.must(err)
	l, err := c.OpenLog(ctx, catalog.AttachQuery{Partition: catalog.Partition{Name: p.name, TopicID: p.topicID}})
	r.must(err)
	l.TruncateAtGap()
	_, err = attachdir.Resolve(ctx, l, time.Time{})
	r.must(err)
	r.judgeLog(fmt.Sprint("attach: ", l.Findings()), r.readCatalogLog(p, l), due, copied)

	if from := p.leader; restores && from != nil && replicas[from] == from.replicas[p.name] {
		into := &broker{w: r.world, name: from.name, node: from.node, prefix: r.prefix, shares: from.shares, compacts: from.compacts}
		defer func(original *testBucket) {
			into.stop(false)
			r.bucket = original
		}(r.bucket)
		r.bucket = copied
		into.newDisk()
		result := r.restore(from, into, truncateAtGaps)
		r.must(result.err)
		into.open()
		r.judgeLog(fmt.Sprint("restore: ", result), pick(r.world, into.readLogs()), due, copied)
	}
}

// judgeLog checks that a log has the offsets below due, or a value for each of their keys.
func (r *replication) judgeLog(output string, log *recoveredLog, due uint64, copied *testBucket) {
	p := r.partitions[0]
	foreign := func(b *batch) bool { return !p.tip.contains(b) }
	if r.table == nil && log != nil && slices.ContainsFunc(log.batches(), foreign) {
		r.fault(wrongRecords, "the result is %s", log)
	}
	if strings.Contains(output, "will supply") {
		r.fault(falseFinding, "%s", output)
	}
	for _, b := range p.tip.since(0) {
		if b.next <= p.everDeleted() || b.base >= due || r.recovers(log, b) {
			continue
		}
		if namesRemovedKey(output, b.base) && !hasPieceUpTo(copied, due) {
			continue
		}
		r.fault(lateBackup, "offset %d is missing, but those below %d are older than the lag; the result is %s\n%s", b.base, due, log, output)
		if *verbose {
			r.t.Log(copied.ledger())
		}
		return
	}
}

// namesRemovedKey reports whether a finding says that the cleaner may have removed an offset.
func namesRemovedKey(output string, offset uint64) bool {
	var first, last uint64
	text := regexp.MustCompile(`offsets \d+ to \d+ may also lack keys`).FindString(output)
	_, err := fmt.Sscanf(text, "offsets %d to %d", &first, &last)
	return err == nil && first <= offset && offset <= last
}

// hasPieceUpTo reports whether an index has a piece that begins at or before an offset. Only that
// tells the catalog that a version of the log that ends there is recent.
func hasPieceUpTo(copied *testBucket, offset uint64) bool {
	early := func(p tail.Piece) bool { return p.From <= offset }
	for _, o := range copied.objects {
		if o.index == nil {
			continue
		}
		for _, entry := range o.index.Entries() {
			if slices.ContainsFunc(slices.Concat(entry.Pieces, entry.Replaced), early) {
				return true
			}
		}
	}
	return false
}

func (r *replication) recovers(log *recoveredLog, b *batch) bool {
	t := r.table
	switch {
	case t != nil && !t.committed(b, t.tip.next):
		return true
	case log == nil:
		return false
	case t == nil:
		return slices.Contains(log.batches(), b)
	}
	return slices.ContainsFunc(log.batches(), func(later *batch) bool {
		return later.base >= b.base && t.tip.contains(later) && t.committed(later, t.tip.next) && t.keys[later.base] == t.keys[b.base]
	})
}

package volume

import (
	"math"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// AwaitsCommit reports whether a sealed segment of Iggy may have uncommitted messages.
func (p *Partition) AwaitsCommit(s Segment) bool {
	return p.table.inIggyDir(newLink(p.dir, s.Name()), func(dir int) bool { return !iggy.IsCommitted(dir, s.Start, s.Next) })
}

// linkedByWAL reports whether Iggy's write-ahead log has a hard link to the segment with a name. The server
// may truncate such a segment after a crash, even if its messages are committed.
func (t *Table) linkedByWAL(l link) bool {
	return t.inIggyDir(l, func(dir int) bool { return iggy.InWAL(dir, l.name) })
}

// indexIdleTime is far longer than Iggy needs to close an index after its last entry.
const indexIdleTime = 10 * time.Second

// isIdleIggyIndex reports whether Iggy has stopped writing an index that it keeps open. The server
// closes it at its next flush, which may never come. The index is valid without the entries of
// that flush.
func (t *Table) isIdleIggyIndex(st *unix.Stat_t) bool {
	return t.Broker().Kind() == layout.Iggy && time.Since(time.Unix(st.Mtim.Unix())) > indexIdleTime
}

// inIggyDir calls is with the directory of a name. It returns false for other brokers, and if the directory
// cannot be opened.
func (t *Table) inIggyDir(l link, is func(dir int) bool) bool {
	if broker := t.Broker(); broker == nil || broker.Kind() != layout.Iggy || l.name == "" {
		return false
	}
	dir, err := t.disk.OpenDir(l.dir())
	if err != nil {
		return false
	}
	defer unix.Close(dir)
	return is(dir)
}

// nextAtIggyStartup returns the remote segment that a starting Iggy reads after those of a partition, which may be
// nil. That is the first one of the shard's next partition that has any. A wrong guess only wastes a download.
func (t *Table) nextAtIggyStartup(after *Partition) (next remoteObject, found bool) {
	if after == nil || t.Broker() == nil || t.Broker().Kind() != layout.Iggy {
		return remoteObject{}, false
	}
	shards := t.startups.cold.StartupThreads(iggy.ShardPrefix)
	if shards == 0 {
		return remoteObject{}, false
	}

	loaded := iggy.Namespace(after.Name())
	nearest := uint64(math.MaxUint64)
	for _, p := range t.Partitions() {
		namespace := iggy.Namespace(p.Name())
		if namespace <= loaded || namespace >= nearest || iggy.ShardOf(namespace, shards) != iggy.ShardOf(loaded, shards) {
			continue
		}
		if first, ok := t.firstRemoteObject(p); ok {
			next, found, nearest = first, true, namespace
		}
	}
	return next, found
}

// firstRemoteObject returns the oldest segment of a tiered partition, if that is remote.
func (t *Table) firstRemoteObject(p *Partition) (remoteObject, bool) {
	var first *File
	t.mu.RLock()
	if p.reason == "" && len(p.segments.entries) > 0 {
		first = p.segments.entries[0].file
	}
	t.mu.RUnlock()

	if first == nil {
		return remoteObject{}, false
	}
	return first.tryRemoteObject()
}

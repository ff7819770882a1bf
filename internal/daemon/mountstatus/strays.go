package mountstatus

import (
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// strayLister finds the stray directories whose topic was deleted.
type strayLister struct {
	table *volume.Table
	kafka *clusterwatch.Watcher // may be nil
	// deleted is the last result by topic id. The cluster state forgets a topic after
	// backup.keep_deleted, and its directories can stay longer.
	deleted atomic.Pointer[map[string]bool]
}

// markDeleted sets TopicDeleted in each of the stray directories.
func (l *strayLister) markDeleted(strays []status.Stray) {
	if len(strays) == 0 {
		return
	}
	ids := map[string]string{} // by path
	for _, p := range l.table.Partitions() {
		if p.Reason() == layout.Stray {
			ids[p.Path()] = p.TopicID()
		}
	}

	deleted := l.confirm(ids, l.kafka.Deleted())
	for i, s := range strays {
		strays[i].TopicDeleted = deleted[ids[s.Path]]
	}
}

// confirm returns which of the directories' topic ids are known to be deleted. That Kafka does not
// report an id proves nothing, because the cluster may have lost its metadata.
func (l *strayLister) confirm(ids map[string]string, reported map[string]bool) map[string]bool {
	previous := l.deleted.Load()
	deleted := map[string]bool{}
	for _, id := range ids {
		isDeleted, known := reported[id]
		if !known && previous != nil {
			isDeleted = (*previous)[id]
		}
		deleted[id] = isDeleted
	}
	l.deleted.Store(&deleted)
	return deleted
}

package volume

import (
	"context"
	"log/slog"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// deletedSuffix is what Kafka appends to the name of a segment that it deletes a minute later.
const deletedSuffix = ".deleted"

// logBrokerDeletion counts and logs the broker's deletion of a segment of the given size. It
// ignores other files.
func (ns *Namespace) logBrokerDeletion(d Dir, name string, bytes int64, was State) {
	_, suffix, ok := segment.ParseBaseOffset(name)
	isLog := suffix == bucket.LogSuffix || suffix == bucket.LogSuffix+deletedSuffix
	if !ok || !isLog {
		return
	}
	ns.metrics.BrokerDeleted()
	if !ns.log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	path, err := ns.disk.PathOf(d.FD)
	if err != nil {
		path = err.Error()
	}
	ns.log.Debug("deleted by the broker", "partition", path, "segment", name, "bytes", bytes, "was", was.String())
}

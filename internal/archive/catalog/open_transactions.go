package catalog

import (
	"context"

	"github.com/tierfs/tierfs/internal/broker/kafkalog"
)

// OpenBefore returns the transactions that are open where segment i begins, or at Next for
// i = len(l.Segments). It reads all segments since the last producer snapshot, and fails with
// ErrUnusable if one of them cannot be read.
func (l *Log) OpenBefore(ctx context.Context, i int) ([]kafkalog.Transaction, error) {
	l.replaying.Lock()
	defer l.replaying.Unlock()
	return l.openBefore(ctx, i, len(l.Segments))
}

// HasTransactionalProducers reports whether the log has a producer snapshot at Next that shows the use
// of transactions.
func (l *Log) HasTransactionalProducers() bool {
	return kafkalog.HasTransactionalProducers(l.snapshots[l.Next])
}

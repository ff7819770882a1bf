package chunkcache

import (
	"log/slog"
	"sync/atomic"
	"time"
)

// retryInterval is the time after a disk failure until the next write is attempted.
const retryInterval = 5 * time.Second

// diskHealth suspends the writes to a failing disk. Its methods are safe for concurrent use.
type diskHealth struct {
	log *slog.Logger
	// retryAt is the time of the next write to a failing disk. It is nil while the disk works.
	retryAt atomic.Pointer[time.Time]
}

// isFailing reports whether the disk has failed, and no chunk has been written since.
func (h *diskHealth) isFailing() bool { return h.retryAt.Load() != nil }

// isUsable reports whether the cache should write to the disk, because the disk works or
// retryInterval has elapsed.
func (h *diskHealth) isUsable() bool {
	retryAt := h.retryAt.Load()
	return retryAt == nil || time.Now().After(*retryAt)
}

// failed records a disk failure, which suspends writes for retryInterval. Only the first of
// consecutive failures is logged.
func (h *diskHealth) failed(op string, err error) {
	retryAt := time.Now().Add(retryInterval)
	if h.retryAt.Swap(&retryAt) == nil {
		h.log.Error("the cache disk is failing; reads bypass the cache", "operation", op, "err", err)
	}
}

// worked records that a chunk was written.
func (h *diskHealth) worked() {
	if h.retryAt.Swap(nil) != nil {
		h.log.Info("the cache disk has recovered")
	}
}

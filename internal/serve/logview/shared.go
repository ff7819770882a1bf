package logview

import (
	"log/slog"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/cat"
)

const (
	// replayMemory is what a replay of segments is assumed to need, in bytes. Its downloads have the
	// store's own budget.
	replayMemory = 256 << 10
	// parallelReplays is the number of logs that are replayed at a time.
	parallelReplays = 32
	// parallelDecodes is the number of batches that are decompressed at a time.
	parallelDecodes = 2
)

// Shared has the caches that the views of all partitions share.
type Shared struct {
	cache   remote.Cache
	log     *slog.Logger
	pieces  *memo[pieceKey, *piece]
	indexes *memo[indexKey, *index]
	replays *memo[replayKey, *openState]
	detours *memo[detourKey, *View]
	times   cat.TimeFinder
	decodes *semaphore.Weighted
	buffers buffers
	lastID  atomic.Uint64
}

// NewShared returns caches that keep about memory bytes of pieces and indexes. The caller must close
// them before the chunk cache.
func NewShared(cache remote.Cache, memory int64, log *slog.Logger) (*Shared, error) {
	times, err := cat.NewTimeFinder()
	if err != nil {
		return nil, err
	}
	return &Shared{
		cache: cache, log: log, times: times, decodes: semaphore.NewWeighted(parallelDecodes),
		pieces:  newMemo[pieceKey, *piece](memory / 4 * 3),
		indexes: newMemo[indexKey, *index](memory / 4),
		replays: newMemo[replayKey, *openState](parallelReplays * replayMemory),
		detours: newMemo[detourKey, *View](maxDetours * detourMemory),
	}, nil
}

// Close ends the downloads, and waits for them.
func (s *Shared) Close() {
	s.detours.Close()
	s.replays.Close()
	s.pieces.Close()
	s.indexes.Close()
}

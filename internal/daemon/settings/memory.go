package settings

import (
	"log/slog"
	"math"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/cgroup"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
	"github.com/tierfs/tierfs/metrics/alert"
)

const (
	// maxAutoFetchMemory has space for 48 chunks of read-ahead, which is what 1 GiB/s needs at 30 MiB/s
	// per request.
	maxAutoFetchMemory = 512 << 20

	// lowMemory is the memory limit in bytes below which remote reads trade speed for memory.
	// Chunks then have smallChunk bytes, because a chunk is downloaded and written whole even if it
	// exceeds the memory budget.
	lowMemory  = 256 << 20
	smallChunk = 1 << 20
)

// IsLowMemory reports whether memory is scarce under a cgroup's limit. 0 means that there is none.
func IsLowMemory(limit int64) bool { return limit > 0 && limit < lowMemory }

// FetchMemory returns the bytes that a mount's downloads may use under a cgroup's limit. 0 means that
// there is none.
func FetchMemory(c *config.Config, limit int64) int64 {
	return fetchMemory(c.Fetch.Memory, machineMemory(), limit)
}

// PageCacheMemory estimates the bytes that the page cache can use under a limit. Without one, it
// leaves a quarter of the machine to processes.
func PageCacheMemory(limit cgroup.MemoryLimit) int64 {
	return max(min(machineMemory()/4*3, freeMemory(limit)), 0)
}

func machineMemory() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return math.MaxInt64
	}
	return int64(info.Totalram) * int64(info.Unit)
}

// SequentialMemory returns the bytes that a mount's rehydrations, copies and checks may read ahead, as
// a part of [FetchMemory]. Its maximum also limits their requests, which compete with readers.
func SequentialMemory(c *config.Config, limit int64) int64 {
	return min(FetchMemory(c, limit), maxAutoFetchMemory) / 8
}

func fetchMemory(setting config.AutoBytes, machine, limit int64) int64 {
	if limit == 0 || limit > machine {
		limit = machine
	}
	switch {
	case setting > 0:
		return min(int64(setting), limit/2)
	case IsLowMemory(limit):
		return limit / 16
	}
	return min(maxAutoFetchMemory, machine/16, limit/4)
}

// LimitCacheMemory adapts the options of a chunk cache to fetch.memory and to the memory limit. The
// cache yields the memory that the other downloads use.
func LimitCacheMemory(o *chunkcache.Options, others *readahead.Budget, c *config.Config, limits *cgroup.Watcher, log *slog.Logger) {
	limit := limits.Limit().Bytes
	o.Buffers = FetchMemory(c, limit)
	if o.Buffers < int64(c.Fetch.Memory) {
		log.Warn("fetch.memory exceeds half of the machine's or the cgroup's memory, so downloads use less; "+
			"lower it, and run `tierfs reload --restart`",
			"configured", c.Fetch.Memory.String(), "used", human.Size(o.Buffers), alert.Event())
	}
	o.BufferLimiter = cacheShare{total: o.Buffers, isAuto: c.Fetch.Memory == config.BytesAuto, others: others, limits: limits}
	if limit > 0 {
		o.Memory = min(o.Memory, limit/8)
	}
	if IsLowMemory(limit) {
		o.ChunkSize = smallChunk
	}
}

// cacheShare is the chunk cache's current part of fetch.memory.
type cacheShare struct {
	total  int64
	isAuto bool
	others *readahead.Budget
	limits *cgroup.Watcher
}

func (s cacheShare) BufferLimit(size int64) int64 {
	left := s.total - s.others.Used()
	if !s.isAuto {
		return left
	}
	// Two thirds are for the page cache, and for a broker that shares the limit and may grow.
	return min(left, freeMemory(s.limits.Limit())/3+size/3)
}

// freeMemory returns what processes leave unused of a limit, which a broker may share.
func freeMemory(limit cgroup.MemoryLimit) int64 {
	if limit.Bytes == 0 {
		return math.MaxInt64
	}
	free, err := limit.ForCache()
	if err != nil {
		return min(limit.Bytes, lowMemory)
	}
	return free
}

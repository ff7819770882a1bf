package daemon

import (
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
)

// skipLogInterval is the minimum time between two log lines about uncompressed uploads.
const skipLogInterval = time.Minute

// compressor decides whether an upload is compressed, and counts those that cannot be.
type compressor struct {
	settings *liveSettings
	cores    int         // see process.Env.Cores
	root     int         // the backing directory
	diskFull func() bool // see reserve.Reserve.Full
	metrics  *metrics.Upload
	log      *slog.Logger
	skipped  skippedCompression
	skipLog  rate.Sometimes
}

// decorate returns a store whose uploads are compressed according to the current settings.
func (c *compressor) decorate(store *bucket.Bucket) *bucket.Bucket {
	return store.WithCompression(bucket.NewCompression(bucket.CompressionOptions{
		Cores:    c.cores,
		Mode:     func(topic string) bucket.Mode { return settings.Compression(c.settings.current(), topic) },
		Headroom: c.headroom,
		Skipped:  c.recordSkipped,
	}))
}

// headroom returns how many bytes can be written to the backing disk before the evictor frees space
// regardless of retention. It costs one statfs.
func (c *compressor) headroom() int64 {
	space, err := linux.SpaceOf(c.root)
	if err != nil || c.diskFull() {
		return -1
	}
	return headroomOf(space, c.settings.current().Retention.DiskHighPercent)
}

// headroomOf returns the bytes until the usage of a disk, as df computes it, reaches percent.
func headroomOf(space linux.Space, percent int) int64 {
	used := space.Size - space.Free
	return (used+space.Available)/100*int64(percent) - used
}

func (c *compressor) recordSkipped(topic string, why error) {
	c.metrics.CompressionSkipped()
	total := c.skipped.add(time.Now(), why)
	c.skipLog.Do(func() {
		c.log.Warn("uploading a segment without compression", "topic", topic, "err", why, "since_startup", total)
	})
}

func (c *compressor) status() status.Compression {
	c.skipped.mu.Lock()
	defer c.skipped.mu.Unlock()
	status := c.skipped.status
	status.Mode = c.settings.current().Store.Compression
	return status
}

// skippedCompression counts the upload attempts without the configured compression.
type skippedCompression struct {
	mu     sync.Mutex
	status status.Compression
}

// add counts an attempt. It returns the number of attempts.
func (s *skippedCompression) add(now time.Time, why error) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Skipped++
	s.status.SkippedLast, s.status.SkippedWhy = now, why.Error()
	return s.status.Skipped
}

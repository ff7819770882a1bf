package daemon

import (
	"sync"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/reserve"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/objstore"
)

// skipLogInterval is the minimum time between two log lines about uncompressed uploads.
const skipLogInterval = time.Minute

// compressing returns a store whose uploads are compressed according to the current settings.
func (d *daemon) compressing(store objstore.Store) objstore.Store {
	return remote.WithCompression(store, remote.NewCompression(remote.CompressionOptions{
		Cores:    d.cores,
		Mode:     func(topic string) remote.Mode { return settings.Compression(d.settings(), topic) },
		Headroom: d.headroom,
		Skipped:  d.compressionSkipped,
	}))
}

// headroom returns how many bytes can be written to the backing disk before the evictor frees space
// regardless of retention. It costs one statfs.
func (d *daemon) headroom() int64 {
	space, err := reserve.SpaceOf(d.source.FD)
	if err != nil || d.volume.Full() {
		return -1
	}
	return headroomOf(space, d.settings().Retention.DiskHighPercent)
}

// headroomOf returns the bytes until the usage of a disk, as df computes it, reaches percent.
func headroomOf(space reserve.Space, percent int) int64 {
	used := space.Size - space.Free
	return (used+space.Available)/100*int64(percent) - used
}

func (d *daemon) compressionSkipped(topic string, why error) {
	d.metrics.Upload.CompressionSkipped()
	if total, log := d.uncompressed.add(time.Now(), why); log {
		d.log.Warn("uploading a segment without compression", "topic", topic, "err", why, "since_startup", total)
	}
}

func (d *daemon) compressionStatus() admin.Compression {
	d.uncompressed.mu.Lock()
	defer d.uncompressed.mu.Unlock()
	status := d.uncompressed.status
	status.Mode = d.settings().Store.Compression
	return status
}

// skippedCompression counts the upload attempts without the configured compression.
type skippedCompression struct {
	mu     sync.Mutex
	status admin.Compression
	logged time.Time
}

// add counts an attempt. It returns the number of attempts, and whether this one is to be logged.
func (s *skippedCompression) add(now time.Time, why error) (total int64, log bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Skipped++
	s.status.SkippedLast, s.status.SkippedWhy = now, why.Error()
	if log = now.Sub(s.logged) >= skipLogInterval; log {
		s.logged = now
	}
	return s.status.Skipped, log
}

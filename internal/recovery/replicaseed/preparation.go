package replicaseed

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics/alert"
)

const (
	// maxBuilds is the number of partitions that are prepared ahead at the same time, and
	// maxDownloads the number of their segments whose index files are being requested.
	maxBuilds    = 32
	maxDownloads = 32
	// maxLargeBuilds of these partitions may have more than smallBuild segments. A small build mostly
	// waits for one response after another, whereas a large one sends many requests in parallel.
	maxLargeBuilds = 8
	smallBuild     = 16
	// minFreeSpace is the least space in bytes that index files leave for the broker's writes.
	minFreeSpace = 64 << 20
)

// A preparation builds the hidden directory of one replica. It keeps the directory until it is
// canceled, which happens only under Seeder.mu.
type preparation struct {
	batch *batch
	name  string
	assignment
	cleanup    cleanup
	tieringOff bool // when the batch began

	indexBytes atomic.Int64 // its part of batch.indexBytes

	cancel  context.CancelFunc
	awaited chan struct{} // closed when the broker waits for it
	done    chan struct{} // closed when the fields below are set

	err      error
	found    Found
	prepared seed.Prepared
	expires  time.Time // zero unless the log is compacted
}

// start runs a preparation, and adds it to its batch.
func (s *Seeder) start(ctx context.Context, p *preparation) {
	ctx, p.cancel = context.WithCancel(ctx)
	p.awaited = make(chan struct{})
	p.done = make(chan struct{})
	p.batch.unused[p.name] = p
	s.preparing.Go(func() {
		p.err = s.prepare(ctx, p)
		if p.err != nil {
			p.batch.indexBytes.Add(-p.indexBytes.Load())
		}
		close(p.done)
		<-ctx.Done()
		if err := p.prepared.Close(); err != nil {
			s.opt.Log.Warn("cannot clean up after seeding; the next mount does that", "partition", p.name, "err", err, alert.Event())
		}
	})
}

// prepare builds the directory, unless the partition must not be seeded.
func (s *Seeder) prepare(ctx context.Context, p *preparation) error {
	select {
	case <-s.started:
	case <-ctx.Done():
		return ctx.Err()
	}
	switch err := s.checkTiered(p, p.tieringOff); {
	case err != nil:
		return err
	case p.cleanup.err != nil:
		return refuse(reasonKafka, "Kafka does not report the topic's cleanup policy: %w", p.cleanup.err)
	case p.cleanup.remoteStorage: // the seeded leader epochs might not cover Kafka's remote segments
		return refuse(reasonNotStored, "the topic has remote.storage.enable, so its log may begin in Kafka's own remote storage")
	}
	release, err := p.acquire(ctx, s.builds)
	if err != nil {
		return err
	}
	defer release()
	finder, err := p.batch.finder()
	if err != nil {
		return err
	}
	p.found, err = finder.Find(ctx, p.name, p.topicID, p.leader)
	if err != nil {
		return err
	}
	if p.found.Segments > smallBuild { // it keeps its first slot, which limits the logs that wait in memory
		releaseLarge, err := p.acquire(ctx, s.largeBuilds)
		if err != nil {
			return err
		}
		defer releaseLarge()
	}
	err = p.found.SeedWith(ctx, s.opt.Volume, func(_ context.Context, l *catalog.Reader, r *seed.Request) error {
		r.Mode = seed.ModePrepare
		r.Prepared = &p.prepared
		r.Urgent = p.awaited
		r.Sidecars = func(ctx context.Context, i int) (map[string][]byte, error) { return s.download(ctx, p, l, i) }
		return p.accept(l)
	})
	if p.found.Refused != "" {
		return refuse(reasonNotStored, "%s", p.found.Refused)
	}
	return err
}

// checkTiered fails if the volume would keep the partition's segments on its disk.
func (s *Seeder) checkTiered(p *preparation, tieringOff bool) error {
	if tieringOff {
		return refuse(reasonKeptLocal, "tiering is turned off for the topic")
	}
	if why := s.opt.KeepsLocal(p.topic, p.cleanup.compacted); why != "" {
		return refuse(reasonKeptLocal, "%s", why)
	}
	return nil
}

// accept makes the checks that depend on the waiting broker, or on the topic's current settings.
func (p *preparation) accept(l *catalog.Reader) error {
	p.expires = time.Time{}
	switch {
	case !l.Kafka().HasSnapshot(): // Kafka would read the last segment, on the thread that is now waiting
		return refuse(reasonNotStored, "the store has no producer snapshot for the end of its log")
	case !l.Compacted && !p.cleanup.compacted:
		return nil
	case l.Seeding.ManifestAge == nil:
		return refuse(reasonCompacted, "no manifest describes it as a compacted log yet")
	}
	p.expires = p.batch.began.Add(l.TimeLeft(p.cleanup.deleteRetention))
	return p.checkAge()
}

// checkAge fails if the leader may have removed tombstones that the prepared log does not have.
func (p *preparation) checkAge() error {
	if !p.expires.IsZero() && !time.Now().Before(p.expires) {
		return refuse(reasonCompacted, "its manifest is older than half of delete.retention.ms, so deleted keys could come back")
	}
	return nil
}

// download returns the index files of one segment. A batch leaves at least as much space free as it
// uses, because a full disk takes the log directory offline, and Kafka may never ask for its files.
func (s *Seeder) download(ctx context.Context, p *preparation, l *catalog.Reader, i int) (map[string][]byte, error) {
	release, err := p.acquire(ctx, s.downloads)
	if err != nil {
		return nil, err
	}
	defer release()
	files, err := l.Sidecars(ctx, i)
	if err != nil {
		return nil, err
	}
	var size int64
	for _, content := range files {
		size += int64(len(content))
	}
	p.indexBytes.Add(size)
	used := p.batch.indexBytes.Add(size)
	if s.opt.Volume.Disk.Reserve.UntilFull()-size < max(minFreeSpace, used) {
		return nil, errors.New("the disk has too little free space for the index files")
	}
	return files, nil
}

// acquire takes a slot of a semaphore. A preparation for which the broker waits needs none.
func (p *preparation) acquire(ctx context.Context, slots chan struct{}) (release func(), err error) {
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-p.awaited:
		return func() {}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

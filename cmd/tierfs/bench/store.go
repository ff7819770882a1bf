package bench

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objstore"
)

// deleteTimeout limits the deletion of the scratch prefix.
const deleteTimeout = time.Minute

// rawShape returns the size and concurrency of the raw GETs for a job. The scan requests as many
// chunks as the settings allow the daemon: the current one and cache.readahead_max more.
func (p *Plan) rawShape(j job) (size int64, depth int) {
	if j.random() {
		return j.size, j.depth
	}
	c := p.settings
	return min(int64(c.Cache.ChunkSize), p.data.segmentSize), min(c.Cache.ReadaheadMax+1, c.Fetch.Concurrency)
}

// byteRange is a part of an object.
type byteRange struct {
	key       string
	off, size int64
}

// ranges returns the ranges of one pass. Those of a random job follow random-cold.fio.
func (r *run) ranges(j job, size int64) (list []byteRange) {
	if j.random() {
		for i := range r.data.coldReads() {
			zone := zoneStart + int64(i/len(r.objects))*r.data.stride
			list = append(list, byteRange{r.objects[i%len(r.objects)], zone + rand.Int64N(zoneSize/size)*size, size})
		}
		return list
	}
	for _, key := range r.objects {
		for off := int64(0); off < r.data.segmentSize; off += size {
			list = append(list, byteRange{key, off, min(size, r.data.segmentSize-off)})
		}
	}
	return list
}

// rawPass times ranged GETs with the daemon's client and retry policy, and discards the bytes.
func (r *run) rawPass(ctx context.Context, j job, limit time.Duration) (sample, error) {
	store := objstore.Decorate(r.store, objstore.Options{Retry: objstore.RetryOptions{Patience: retryTimeout}})
	size, depth := r.rawShape(j)
	ranges := r.ranges(j, size)
	var mu sync.Mutex // guards s
	s := sample{latencies: histogram{}}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(depth)
	began := time.Now()
	for _, b := range ranges {
		timeIsUp := j.random() && time.Since(began) > limit
		if ctx.Err() != nil || timeIsUp {
			break
		}
		group.Go(func() error {
			latency, err := timeGet(ctx, store, b)
			mu.Lock()
			defer mu.Unlock()
			s.latencies[latency]++
			s.bytes += b.size
			return err
		})
	}
	interrupted := context.Cause(ctx)
	if err := group.Wait(); err != nil {
		return sample{}, err
	}
	s.elapsed = time.Since(began)
	return s, interrupted
}

// retryTimeout is how long a failing request is retried.
const retryTimeout = 20 * time.Second

// timeGet returns the time until the last byte of a range has arrived.
func timeGet(ctx context.Context, store objstore.Store, b byteRange) (time.Duration, error) {
	began := time.Now()
	body, err := store.GetRange(ctx, b.key, b.off, b.size)
	if err != nil {
		return 0, err
	}
	defer body.Close()
	// io.Discard alone would read in pieces of 8 KiB.
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, body, make([]byte, min(b.size, 128<<10)))
	return time.Since(began), err
}

// deletePrefix deletes all objects below a prefix. It lists until nothing is left, because an
// interrupted upload can complete after the first listing.
func deletePrefix(ctx context.Context, bare objstore.Store, prefix string) error {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	store := objstore.Decorate(bare, objstore.Options{Retry: objstore.RetryOptions{Patience: retryTimeout}})
	return poll(ctx, func() (bool, error) {
		page, err := objstore.NextPage(ctx, store, prefix+"/", "", objstore.ListOptions{})
		if err != nil || len(page.Objects) == 0 {
			return true, err
		}
		var keys []string
		for _, o := range page.Objects {
			keys = append(keys, o.Key)
		}
		return false, store.Delete(ctx, keys...)
	})
}

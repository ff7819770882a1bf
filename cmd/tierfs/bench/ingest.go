package bench

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"path"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/flow"
)

const (
	// Each connection uploads one object, and up to putsPerConnection while the runtime lasts.
	putsPerConnection      = 2
	minPutSize, maxPutSize = 4 << 10, 128 << 20
	// An upload rate above this fraction of a limit counts as having reached the limit.
	nearLimit = 0.8
)

// The values of [Ingest.LimitedBy].
const (
	limitBandwidth   = "upload.bandwidth"
	limitConcurrency = "upload.concurrency"
	limitLink        = "link" // the network, the store or the CPU
)

// Ingest is the rate of verified uploads from this machine. 1 MB is 1,000,000 bytes.
type Ingest struct {
	ObjectBytes   int64   `json:"object_size_bytes"`
	Connections   int     `json:"connections"`
	OneConnection float64 `json:"one_connection_mb_per_second"`
	MBPerSec      float64 `json:"mb_per_second"` // of all connections
	// WithBackup is half of MBPerSec, because the backup uploads each record before its segment does.
	WithBackup float64 `json:"with_backup_mb_per_second"`
	LimitedBy  string  `json:"limited_by"`
}

// bandwidth returns upload.bandwidth in bytes per second, and whether it is a limit.
func (p *Plan) bandwidth() (limit int64, limited bool) {
	limit = int64(p.settings.Upload.Bandwidth)
	return limit, limit > 0 && limit != flow.Unlimited
}

// putSize returns the size of each object. One object for each connection adds up to the size of the
// segments, or to what upload.bandwidth allows within the runtime.
func (p *Plan) putSize() int64 {
	total := float64(p.data.size())
	if limit, limited := p.bandwidth(); limited {
		total = min(total, float64(limit)*p.options.Runtime.Seconds())
	}
	return min(max(int64(total)/int64(p.settings.Upload.Concurrency), minPutSize), maxPutSize)
}

// measureIngest times uploads below the scratch prefix, over one connection and then over
// upload.concurrency connections.
func (r *run) measureIngest(ctx context.Context) (_ *Ingest, err error) {
	in := &Ingest{ObjectBytes: r.putSize(), Connections: r.settings.Upload.Concurrency}
	content := make([]byte, in.ObjectBytes)
	rand.Read(content) // never fails
	body := objstore.BytesBody(content)
	in.OneConnection, err = r.timePuts(ctx, body, 1)
	if err != nil {
		return nil, err
	}
	in.MBPerSec, err = r.timePuts(ctx, body, in.Connections)
	if err != nil {
		return nil, err
	}
	in.WithBackup = in.MBPerSec / 2
	limit, limited := r.bandwidth()
	switch {
	case limited && in.MBPerSec >= nearLimit*float64(limit)/1e6:
		in.LimitedBy = limitBandwidth
	case in.MBPerSec >= nearLimit*float64(in.Connections)*in.OneConnection:
		in.LimitedBy = limitConcurrency
	default:
		in.LimitedBy = limitLink
	}
	return in, nil
}

// timePuts uploads and verifies objects as the daemon does, and returns MB/s.
func (r *run) timePuts(ctx context.Context, body objstore.Body, connections int) (float64, error) {
	r.progress(fmt.Sprintf("ingest: raw PUTs, %d x %s", connections, bytesText(body.Size)))
	limit, limited := r.bandwidth()
	store := objstore.Decorate(r.store, objstore.Options{Retry: objstore.RetryOptions{Patience: retryTimeout}})
	group, ctx := errgroup.WithContext(ctx)
	if limited {
		body.Unlimited = body.R
		body.R = newPacedReader(ctx, body.R, limit)
	}
	c := r.settings.Store
	options := objstore.PutOptions{StorageClass: c.StorageClass()}
	var sent atomic.Int64
	began := time.Now()
	for range connections {
		group.Go(func() error {
			for range putsPerConnection {
				key := path.Join(c.Prefix, "ingest-"+rand.Text())
				err := objstore.PutVerified(ctx, store, key, body, options, r.features, c.VerifyUploads == "always")
				if err != nil {
					return fmt.Errorf("ingest: %w", err)
				}
				sent.Add(body.Size)
				if time.Since(began) >= r.options.Runtime {
					break
				}
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(sent.Load()) / 1e6 / time.Since(began).Seconds(), err
}

// pacedReader limits the combined rate of all reads.
type pacedReader struct {
	ctx     context.Context
	r       io.ReaderAt
	limiter *rate.Limiter
}

func newPacedReader(ctx context.Context, r io.ReaderAt, bytesPerSecond int64) pacedReader {
	limiter := rate.NewLimiter(rate.Limit(bytesPerSecond), maxPutSize)
	limiter.AllowN(time.Now(), maxPutSize) // an initial burst would exceed the limit
	return pacedReader{ctx, r, limiter}
}

func (p pacedReader) ReadAt(b []byte, off int64) (int, error) {
	if err := p.limiter.WaitN(p.ctx, len(b)); err != nil {
		return 0, err
	}
	return p.r.ReadAt(b, off)
}

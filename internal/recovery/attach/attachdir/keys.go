package attachdir

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
)

// headerFetchers is the number of segments whose headers are read concurrently.
const headerFetchers = 16

// keysInUse returns those of some keys that the directory's segments need. Every upload of a segment
// counts, because the volume may later switch to another one.
func (d *directory) keysInUse(ctx context.Context, keys []*codec.Key) (used []*codec.Key, _ error) {
	var mu sync.Mutex // guards used
	unused := func() []*codec.Key {
		mu.Lock()
		defer mu.Unlock()
		return slices.DeleteFunc(slices.Clone(keys), func(k *codec.Key) bool { return slices.Contains(used, k) })
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(headerFetchers)
	for _, p := range d.whole {
		for _, c := range p.segment.Copies {
			if !remote.IsEncrypted(c.Marker) || len(unused()) == 0 {
				continue
			}
			g.Go(func() error {
				headers, err := d.headersOf(ctx, remote.Of(*c.Registration, c.Marker))
				mu.Lock()
				defer mu.Unlock()
				for _, k := range keys {
					if !slices.Contains(used, k) && bytes.Contains(headers, []byte(k.Name())) {
						used = append(used, k)
					}
				}
				return err
			})
		}
	}
	err := g.Wait()
	return used, err
}

// headersOf returns the age headers of an upload's objects, which name its key. One of them may be
// archived or damaged now, and readable later.
func (d *directory) headersOf(ctx context.Context, s remote.Segment) (headers []byte, _ error) {
	for _, suffix := range []string{bucket.SidecarSuffix, bucket.LogSuffix} {
		header, err := objstore.ReadRange(ctx, d.source.Store, s.Stem+suffix, 0, codec.HeaderSize)
		if err != nil && !objstore.IsObjectFault(err) {
			return nil, fmt.Errorf("read the header of %s: %w", s.Stem+suffix, err)
		}
		headers = append(headers, header...)
	}
	return headers, nil
}

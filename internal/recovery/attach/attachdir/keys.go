package attachdir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
)

// A store key opens all topics of its store, so an attach gives the mount's store no key of the source. A
// segment whose key that store lacks is foreign: it is decrypted, and copied with the mount's own key.

var errPlainTarget = fmt.Errorf("%w: the segments are encrypted, and this mount would copy them in the clear; "+
	"remove encryption.decrypt_only from the target's mounts and reload them, at least for this attach", codec.ErrKey)

// prepareKeys looks up the key for the directory's copies, and finds its foreign segments.
func (d *directory) prepareKeys(ctx context.Context) (err error) {
	d.key, err = d.Store.Keys().Active(ctx)
	if err != nil {
		return err
	}
	encrypted := slices.DeleteFunc(slices.Clone(d.whole), func(p piece) bool {
		return !remote.IsEncrypted(p.segment.Copies[0].Marker)
	})
	if len(encrypted) == 0 {
		return nil
	}
	hasAll, err := d.hasSourceKeys(ctx, encrypted[0])
	if hasAll || err != nil {
		return err
	}
	return d.findForeign(ctx, encrypted)
}

// hasSourceKeys reports whether the mount's store has all keys of the source, as it has under the same prefix.
func (d *directory) hasSourceKeys(ctx context.Context, encrypted piece) (bool, error) {
	release, err := d.reserve(ctx, encrypted)
	if err != nil {
		return false, err
	}
	defer release()
	// A read loads the source's keys, which its manifests have not done if they are plain.
	if _, err := d.log.Sidecars(ctx, encrypted.index); err != nil {
		return false, err
	}

	for _, key := range d.source.Store.Keys().Loaded() {
		switch _, err := d.Store.Keys().Lookup(ctx, key.Name()); {
		case errors.Is(err, codec.ErrKey):
			return false, nil
		case err != nil:
			return false, err
		}
	}
	return true, nil
}

// findForeign adds the foreign ones of some segments to d.foreign. It reads each of them, because the marker of
// a copy is derived from the plain digest. It continues after a damaged one, so that one retry replaces them all.
func (d *directory) findForeign(ctx context.Context, encrypted []piece) error {
	var mu sync.Mutex // guards d.foreign and damaged
	damaged := share.NotAdoptableError{}
	encrypted = slices.DeleteFunc(encrypted, d.isForeign)

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(seed.MaxCopies)
	for _, p := range encrypted {
		g.Go(func() error {
			hasKeys, err := d.hasKeysOf(ctx, p)
			if hasKeys || err != nil {
				return err
			}
			if d.key == nil {
				return errPlainTarget
			}

			c := p.segment.Copies[0]
			digest, err := d.plainDigest(ctx, remote.Of(*c.Registration, c.Marker))

			mu.Lock()
			defer mu.Unlock()
			if errors.Is(err, errDamaged) {
				damaged[c.Marker.UploadID] = err
				return nil
			}
			if err == nil {
				d.foreign[c.Marker.LogHash] = digest
			}
			return err
		})
	}
	if err := g.Wait(); err != nil || len(damaged) == 0 {
		return err
	}
	return damaged
}

func (d *directory) isForeign(p piece) bool {
	_, ok := d.foreign[p.segment.Copies[0].Marker.LogHash]
	return ok
}

// hasKeysOf reports whether the mount's store has the key of each upload of a segment. All of them count,
// because the volume may later switch to another one.
func (d *directory) hasKeysOf(ctx context.Context, p piece) (bool, error) {
	for _, c := range p.segment.Copies {
		if !remote.IsEncrypted(c.Marker) {
			continue
		}
		headers, err := d.headersOf(ctx, remote.Of(*c.Registration, c.Marker))
		isNamed := func(k *codec.Key) bool { return bytes.Contains(headers, []byte(k.Name())) }
		if err != nil || !slices.ContainsFunc(d.Store.Keys().Loaded(), isNamed) {
			return false, err
		}
	}
	return true, nil
}

// plainDigest reads and verifies an upload, and returns its XXH3-128.
func (d *directory) plainDigest(ctx context.Context, s remote.Segment) (marker.Digest, error) {
	select {
	case <-ctx.Done():
		return marker.Digest{}, context.Cause(ctx)
	case d.copySlots <- struct{}{}:
	}
	defer func() { <-d.copySlots }()

	d.progress.extend(2) // this read and the copy
	d.progress.step()
	digest, intact, err := s.PlainDigest(ctx, d.source.Store)
	if err == nil && !intact {
		err = fmt.Errorf("%w: %s does not have the digest of its upload", errDamaged, s.Key())
	}
	return digest, asDamage(err)
}

// plainMarker returns the marker of a foreign upload as if it were not encoded, and any other one unchanged.
func (d *directory) plainMarker(rec marker.Marker) marker.Marker {
	if digest, isForeign := d.foreign[rec.LogHash]; isForeign {
		rec.Encoding = remote.Plain
		rec.StoredSize = 0
		rec.LogHash = digest
	}
	return rec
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

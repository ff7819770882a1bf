package sweep

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// maxHeads is the maximum number of a partition's missing segments that are confirmed with HEAD
// requests. If more are missing, that many serve as a sample.
const maxHeads = 10

// confirm rechecks the segments of the current partition that the listing lacks, and handles those
// that are really missing.
func (p *pass) confirm(ctx context.Context) error {
	lost := p.lost
	of := p.lostPart
	p.rechecked = p.rechecked || len(lost) > 0
	p.lost = nil
	p.lostPart = part{}
	if len(lost) == 0 || !p.Verify {
		return nil
	}
	lost, err := p.relist(ctx, of, lost)
	if err != nil {
		return err
	}
	if lost = stillReferenced(of.named(p.Volume), lost); len(lost) == 0 {
		return nil
	}
	exact := len(lost) <= maxHeads
	checked := map[marker.UploadID]bool{}
	for i := range min(len(lost), maxHeads) {
		rec := lost[i*len(lost)/min(len(lost), maxHeads)].Marker
		exists, err := p.headObjects(ctx, of, rec)
		switch {
		case err != nil:
			return err
		case exists && !exact:
			return fmt.Errorf("%w: the listing lacks %s, which exists", objstore.ErrListing, of.reg.Key(rec, bucket.LogSuffix))
		}
		checked[rec.UploadID] = !exists
	}
	for _, n := range lost {
		missing, known := checked[n.UploadID]
		if known && !missing {
			continue
		}
		if err := p.handleMissing(ctx, of, n, known); err != nil {
			return err
		}
	}
	return nil
}

// handleMissing schedules another upload of a segment whose object is missing, or else counts the
// segment as missing. checked is true if a HEAD has confirmed that the object is missing.
func (p *pass) handleMissing(ctx context.Context, of part, n bucket.KnownMarker, checked bool) error {
	if n.Local && (checked || !p.exhausted()) {
		if !checked {
			if exists, err := p.headObjects(ctx, of, n.Marker); exists || err != nil {
				return err
			}
		}
		again, err := p.Volume.DiscardUpload(n.Marker)
		if err != nil {
			return err
		}
		if again {
			p.Reuploads++
			p.Log.Error("an object is lost; the local segment is intact and will be uploaded again", "object", of.reg.Key(n.Marker, bucket.LogSuffix), alert.Event())
			return nil
		}
	}
	p.Missing++
	if p.First == "" {
		p.First = of.reg.Path + "/" + backing.SegmentName(n.Start)
	}
	if p.Missing <= maxHeads {
		p.Log.Error("an object is missing, or its size differs from its marker", "segment", of.reg.Path+"/"+backing.SegmentName(n.Start),
			"object", of.reg.Key(n.Marker, bucket.LogSuffix))
	}
	return nil
}

// relist lists the range of lost again, and returns lost without the uploads that appear this time.
// These were uploaded after the first listing, so there can only be a few. If there are more, the
// first listing was incomplete, and relist fails.
func (p *pass) relist(ctx context.Context, of part, lost []bucket.KnownMarker) ([]bucket.KnownMarker, error) {
	first := of.reg.Stem(lost[0].Marker)
	last := of.reg.Stem(lost[len(lost)-1].Marker)
	dir := p.dirOf(of)
	list := bucket.Pager{Store: p.Store, Prefix: dir.name + "/", After: first, Before: last + prefixEnd}
	want := make(map[marker.UploadID]marker.Marker, len(lost))
	for _, n := range lost {
		want[n.UploadID] = n.Marker
	}
	uploads := len(want)
	for listed, err := range list.Uploads(ctx) {
		if err != nil {
			return nil, err
		}
		u, ok := dir.parse(listed)
		if rec, wanted := want[u.Record.UploadID]; ok && wanted && hasObjects(u, remote.Of(of.reg, rec).Objects()) {
			delete(want, u.Record.UploadID)
		}
	}
	if found := uploads - len(want); found > maxHeads {
		return nil, fmt.Errorf("%w: a second listing has more uploads (%d), starting at %s", objstore.ErrListing, found, first)
	}
	return slices.DeleteFunc(lost, func(n bucket.KnownMarker) bool {
		_, missing := want[n.UploadID]
		return !missing
	}), nil
}

// dirOf returns the directory that contains the keys of a part.
func (p *pass) dirOf(of part) directory {
	dirs := p.directories()
	containsPart := func(dir directory) bool { return dir.shared == of.shared && within(of.key, dir.name) }
	return dirs[slices.IndexFunc(dirs, containsPart)]
}

// stillReferenced returns the markers of lost whose uploads are still in now.
func stillReferenced(now, lost []bucket.KnownMarker) []bucket.KnownMarker {
	named := make(map[marker.UploadID]bool, len(now))
	for _, n := range now {
		named[n.UploadID] = true
	}
	return slices.DeleteFunc(lost, func(n bucket.KnownMarker) bool { return !named[n.UploadID] })
}

// headObjects sends a HEAD for each object of a marker, and reports whether all exist with the
// right size.
func (p *pass) headObjects(ctx context.Context, of part, rec marker.Marker) (bool, error) {
	if of.shared {
		p.Shared.suspect(of.key)
	}
	for _, o := range remote.Of(of.reg, rec).Objects() {
		info, err := p.Store.Head(ctx, o.Key)
		if errors.Is(err, objstore.ErrNotFound) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if !o.Fits(info.Size) {
			return false, nil
		}
	}
	return true, nil
}

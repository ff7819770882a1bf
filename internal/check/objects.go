package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// confirmations is how many of the newest objects that a listing does not have are asked for by name. If the store does not have
// them either, the listing is believed: one that is old lacks the newest objects.
const confirmations = 3

// object is one that a record names.
type object struct {
	remote.Object
	record record
}

// objects looks for every object that the records of a directory name. The listing is read beside the records, both in the order of
// the keys: that costs a request for each 1000 objects.
func (c *checker) objects(ctx context.Context, d *directory) error {
	slices.SortFunc(d.records, func(a, b record) int {
		return cmp.Or(strings.Compare(a.keys(), b.keys()), cmp.Compare(a.Start, b.Start), compareShared(a, b),
			cmp.Compare(a.UploadID, b.UploadID), cmp.Compare(a.Hold, b.Hold), strings.Compare(a.name, b.name))
	})
	// A segment that is being evicted may have two records of its upload.
	d.records = slices.CompactFunc(d.records, func(a, b record) bool {
		return a.Incarnation == b.Incarnation && a.Start == b.Start && a.Own() == b.Own()
	})
	c.advance(int(d.markers) - len(d.records)) // the others name nothing that could be looked for
	var in *listing
	var missing []object
	for i, r := range d.records {
		if i == 0 || r.keys() != d.records[i-1].keys() {
			in = &listing{store: c.Store, prefix: r.keys() + "/"}
		}
		lacking, err := c.upload(ctx, d, in, r)
		if err != nil {
			return err
		}
		missing = append(missing, lacking...)
		c.advance(1)
	}
	return c.missing(ctx, d, missing)
}

// upload checks the objects of one record that the listing has, and returns the others.
func (c *checker) upload(ctx context.Context, d *directory, in *listing, r record) (missing []object, err error) {
	objects := r.segment().Objects()
	if r.Shared() {
		stem := share.Stem(r.partition.Stem(r.Record))
		objects = append(objects,
			remote.Object{Key: stem.Ref(r.Hold), Suffix: refSuffix, AtLeast: true}, remote.Object{Key: stem.Bad(), Suffix: badSuffix})
		d.objects-- // no record needs the damage marker
	}
	d.objects += int64(len(objects))
	slices.SortFunc(objects, func(a, b remote.Object) int { return strings.Compare(a.Key, b.Key) })
	for _, o := range objects {
		size, ok, err := in.find(ctx, o.Key)
		switch {
		case err != nil:
			return nil, fmt.Errorf("list %s: %w", in.prefix, err)
		case o.Suffix == badSuffix && ok:
			c.marked(d, object{o, r})
			return missing, nil // the marker sorts before the objects, which need not be read again
		case o.Suffix == badSuffix:
		case !ok:
			missing = append(missing, object{o, r})
		default:
			if err := c.object(ctx, d, object{o, r}, size); err != nil {
				return nil, err
			}
		}
	}
	return missing, nil
}

// marked notes an upload that a mount or a repair has marked as damaged.
func (c *checker) marked(d *directory, o object) {
	if c.still(d, o) {
		d.foundf(o.record.either(RemoteObjectBytes, LocalObjectBytes), d.at(o), o.record.markedRemedy(),
			"its object %s is marked as damaged by %s", o.record.partition.Key(o.record.Record, source.LogSuffix), path.Base(o.Key))
	}
}

// remedy says what to do about a record whose upload is missing or damaged.
func (r record) remedy() string {
	if r.Shared() && strings.HasSuffix(r.name, source.RemoteSuffix) {
		return "a mount or `tierfs check --repair` switches to another replica's " +
			"copy as soon as the store has one; otherwise restore the object"
	}
	return "restore the object; a segment that is still local can be uploaded again"
}

// markedRemedy is the remedy for an upload that is marked as damaged. The mark outlasts a repair of
// the object's bytes.
func (r record) markedRemedy() string {
	if !strings.HasSuffix(r.name, source.RemoteSuffix) {
		return "mount the volume if it is not mounted: a mount uploads the local segment again before it evicts it"
	}
	return r.remedy() + ", and then delete " + share.Stem(r.partition.Stem(r.Record)).Bad()
}

// Suffixes that stand for keys beside a shared upload.
const (
	refSuffix = ".ref" // this volume's reference
	badSuffix = ".bad" // the damage marker
)

// segment returns the upload that the record names.
func (r record) segment() remote.Segment { return remote.Of(r.partition, r.Record) }

// keys begins those of the record's objects, and of others of its partition.
func (r record) keys() string {
	if r.Shared() {
		return r.partition.Shared
	}
	return r.partition.Prefix
}

// compareShared orders two records of one start offset as their keys are.
func compareShared(a, b record) int {
	if !a.Shared() || !b.Shared() {
		return 0
	}
	return slices.Compare(a.LogHash[:], b.LogHash[:])
}

// object checks one that is there against what its record says.
func (c *checker) object(ctx context.Context, d *directory, o object, size int64) error {
	least := ""
	if o.AtLeast {
		least = "at least "
	}
	switch {
	case o.AtLeast && size > remote.MaxSidecarSize:
		d.foundf(o.record.either(RemoteObjectSize, LocalObjectSize), d.at(o), o.record.remedy(),
			"its object %s has %d bytes and was not read; the maximum is %d", o.Key, size, remote.MaxSidecarSize)
	case !o.Fits(size):
		d.foundf(o.record.either(RemoteObjectSize, LocalObjectSize), d.at(o), "restore the object",
			"its object %s has %d bytes; it should have %s%d", o.Key, size, least, o.Size)
	case c.Deep && o.Suffix != refSuffix:
		o.Size = size
		return c.deepObject(ctx, d, o)
	}
	return nil
}

// missing notes the objects that a listing does not have. They are in the order of their keys.
func (c *checker) missing(ctx context.Context, d *directory, objects []object) error {
	for i, confirmed := len(objects)-1, 0; i >= 0 && confirmed < confirmations; i-- {
		info, err := c.Store.Head(ctx, objects[i].Key)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			confirmed++
			continue
		case err != nil:
			return fmt.Errorf("look for %s: %w", objects[i].Key, err)
		}
		confirmed = 0
		if err := c.object(ctx, d, objects[i], info.Size); err != nil {
			return err
		}
		objects = slices.Delete(objects, i, i+1)
	}
	for _, o := range objects {
		c.gone(d, o)
	}
	d.lost = lostOf(d.records, slices.DeleteFunc(objects, func(o object) bool { return o.Suffix == refSuffix }))
	return nil
}

// lostOf compares what is missing with what is there. Both are in the order of the keys.
func lostOf(records []record, missing []object) lost {
	segments := 0 // of which something is missing
	for i, o := range missing {
		if i == 0 || o.record != missing[i-1].record {
			segments++
		}
	}
	switch {
	case segments == 0, segments == len(records):
		return nothingLost
	case missing[len(missing)-1].record == records[segments-1]: // the first ones, without a gap
		return oldestLost
	}
	return someLost
}

// gone notes an object that is not there, if it should be.
func (c *checker) gone(d *directory, o object) {
	if !c.still(d, o) {
		return
	}
	if o.Suffix == refSuffix {
		d.found(HoldMissing, d.at(o), "other volumes may delete its shared object, because "+o.Key+" is not in the store",
			"a mount recreates this reference within a day; `tierfs check --repair` does so immediately")
		return
	}
	d.found(o.record.either(RemoteObjectMissing, LocalObjectMissing), d.at(o), "its object "+o.Key+" is not in the store", o.record.remedy())
}

// at returns the path of the record that names an object.
func (d *directory) at(o object) string { return path.Join(d.path, o.record.name) }

// either returns the kind for a segment whose bytes are only in the store, or for one that is still local.
func (r record) either(evicted, local Kind) Kind {
	if strings.HasSuffix(r.name, source.RemoteSuffix) {
		return evicted
	}
	return local
}

// still says whether the record still names the object: while the check ran the
// broker may have deleted or changed the segment.
func (c *checker) still(d *directory, o object) bool {
	found := false
	err := below(c.Root, path.Join(".", d.path), func(dir int) error {
		rec, err := marker.Read(dir, o.record.name)
		found = err == nil && rec.UploadID == o.record.UploadID
		return nil
	})
	return err == nil && found
}

// listing finds keys in the listing of a prefix. It keeps one page.
type listing struct {
	store  objstore.Store
	prefix string
	page   []objstore.Info // what comes after the last key that was asked for
	last   string          // the last key of the page
	ended  bool            // there is no other page
}

// find returns the size of an object; false: the listing does not have it. No key may be less than the one before.
func (l *listing) find(ctx context.Context, key string) (size int64, ok bool, err error) {
	for {
		for len(l.page) > 0 && l.page[0].Key < key {
			l.page = l.page[1:]
		}
		if len(l.page) > 0 {
			return l.page[0].Size, l.page[0].Key == key, nil
		}
		if l.ended {
			return 0, false, nil
		}
		// What is between the page and the key is passed over.
		page, err := l.store.List(ctx, l.prefix, max(l.last, key[:len(key)-1]))
		if err != nil {
			return 0, false, err
		}
		l.page, l.ended = page.Objects, !page.More
		if len(l.page) > 0 {
			l.last = l.page[len(l.page)-1].Key
		}
	}
}

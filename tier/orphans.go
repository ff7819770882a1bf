package tier

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// An orphan is an upload that the store has and nothing names, such as one whose PUT took effect long after it was given up. It gets
// a tombstone, and goes as every object goes.

// maxPending is Options.DeletePending where that is 0.
const maxPending = 5000

// BuryOrphans makes tombstones of those uploads that nothing names and whose objects are all older than before, by the store's
// clock. It fails if the store does not say that this mount owns the volume, and if a partition cannot be read. It takes two requests.
func (v *Volume) BuryOrphans(ctx context.Context, all []source.Upload, before time.Time) (source.Buried, error) {
	var done source.Buried
	if err := v.CheckOwner(objstore.WithPriority(ctx, objstore.Housekeeping)); err != nil {
		return done, err
	}
	b, err := v.beginBurial(all)
	if err != nil {
		return done, err
	}
	for _, u := range all {
		if err := ctx.Err(); err != nil {
			return done, err
		}
		if !u.Newest.Before(before) || b.named(u.Record) {
			continue
		}
		if err := b.bury(u, &done); err != nil {
			return done, err
		}
	}
	return done, nil
}

// bury makes a tombstone of an upload that nothing names, if it may, and counts it.
func (b *burial) bury(u source.Upload, done *source.Buried) error {
	b.v.registry.Lock() // the tombstone needs the registry's entry of its incarnation, which nothing else may need
	defer b.v.registry.Unlock()
	switch may, err := b.mayBury(u); {
	case err != nil:
		return err
	case may == isForeign:
		done.Foreign++
		return nil
	case may == mustWait:
		done.Held++
		return nil
	}
	if err := b.v.buryOrphan(u.Record); err != nil {
		return err
	}
	b.pending[u.Record.Incarnation]++
	done.Uploads++
	done.Bytes += u.Bytes()
	return nil
}

// buryOrphan writes a tombstone of which only the name counts: nobody knows more of the upload.
func (v *Volume) buryOrphan(rec marker.Record) error {
	err := v.step("sweep:tombstone", func() error {
		return durable.WriteFile(v.dirs.tombstones, source.UploadFile(rec), nil, 0o600)
	})
	if err == nil {
		v.buried(rec)
	}
	return err
}

// burial is what is known of a volume while its orphans are looked at.
type burial struct {
	v       *Volume
	taken   time.Time
	use     use
	known   map[uploadKey]bool         // by an intent or a tombstone
	pending map[marker.Incarnation]int // tombstones
	markers map[marker.Incarnation]found
}

// found is what the markers in a partition's directory name.
type found struct {
	uploads map[uploadKey]bool
	unread  bool // one of them cannot be read
}

// beginBurial looks at all that may name an upload. In this order nothing is missed on its way: an intent becomes a record or a
// tombstone, a record a tombstone.
func (v *Volume) beginBurial(all []source.Upload) (*burial, error) {
	b := &burial{
		v: v, taken: v.Housekeeping().Taken,
		known: map[uploadKey]bool{}, pending: map[marker.Incarnation]int{}, markers: map[marker.Incarnation]found{},
	}
	names, err := sys.Names(v.dirs.intents)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if rec, err := source.ParseUpload(name); err == nil {
			b.known[keyOf(rec)] = true
		}
	}
	asked := make([]Tombstone, len(all))
	for i, u := range all {
		asked[i].Record = u.Record
	}
	b.use = v.inUse(asked)
	for _, t := range v.Tombstones() {
		b.known[keyOf(t.Record)] = true
		b.pending[t.Record.Incarnation]++
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		b.use.all = b.use.all || p.unread
	}
	return b, nil
}

func (b *burial) named(rec marker.Record) bool { return b.known[keyOf(rec)] || b.use.live[keyOf(rec)] }

// verdict says whether an orphan gets a tombstone.
type verdict int

const (
	isOrphan  verdict = iota
	mustWait          // something of its partition cannot be found or read, or too many wait already
	isForeign         // it may be of another life of the volume, or of a later version
)

// mayBury decides about an upload that neither the catalog nor .tierfs names.
func (b *burial) mayBury(u source.Upload) (verdict, error) {
	v, inc := b.v, u.Record.Incarnation
	reg, registered := v.registry.Get(inc)
	most := v.opt.DeletePending
	if most <= 0 {
		most = maxPending
	}
	switch {
	case !u.Newest.After(b.taken), registered && (reg.Prefix != u.Prefix || v.inherited(reg)):
		return isForeign, nil
	case b.use.holdsBack(u.Record), b.pending[inc] >= most:
		return mustWait, nil
	case !registered:
		return b.adopt(u)
	case !known(reg.Layout, u.Suffixes):
		return isForeign, nil
	}
	at, ok := b.markers[inc]
	if !ok {
		at = v.markersOf(inc)
		b.markers[inc] = at
	}
	if at.unread || at.uploads[keyOf(u.Record)] {
		return mustWait, nil
	}
	return isOrphan, nil
}

// known reports whether this version knows the form of each object.
func known(kind layout.Kind, suffixes []string) bool {
	ours := []string{source.LogSuffix, source.SideSuffix, source.SumsSuffix}
	if rules, err := layout.New(kind, 0); err == nil {
		ours = append(ours, rules.SideSuffixes()...)
	}
	return !slices.ContainsFunc(suffixes, func(s string) bool { return !slices.Contains(ours, s) })
}

// adopt enters an incarnation that the registry does not have, so that a tombstone can name its objects. It is an earlier one of this
// volume only if no other can have had the volume's name.
func (b *burial) adopt(u source.Upload) (verdict, error) {
	v, inc := b.v, u.Record.Incarnation
	id := v.Identity()
	root := source.JoinKey(v.opt.Prefix, id.Name) + "/"
	rules := v.Broker()
	if id.Name != id.ID || rules == nil || !strings.HasPrefix(u.Prefix, root) || !known(rules.Kind(), u.Suffixes) {
		return isForeign, nil
	}
	if len(b.use.waits) > 0 { // what is missing there may be of any incarnation
		return mustWait, nil
	}
	path := strings.TrimSuffix(strings.TrimPrefix(u.Prefix, root), "/"+inc.String())
	reg := source.Registration{Prefix: u.Prefix, Path: path, Layout: rules.Kind()}
	err := v.registry.Create("sweep:registry", inc, reg)
	if errors.Is(err, unix.EEXIST) { // it is there and cannot be read
		return mustWait, nil
	}
	if err != nil {
		return mustWait, err
	}
	return isOrphan, nil
}

// markersOf reads every marker in the directory of an incarnation's partition: also those that were set aside, which the catalog does
// not know.
func (v *Volume) markersOf(inc marker.Incarnation) (at found) {
	at.uploads = map[uploadKey]bool{}
	p := v.partitionOf(inc)
	if p == nil {
		return at
	}
	dir, err := v.openDir(p.dir)
	if errors.Is(err, unix.ESTALE) {
		return at // the directory is gone
	}
	if err != nil {
		return found{unread: true}
	}
	defer unix.Close(dir)
	names, err := sys.Names(dir)
	if err != nil {
		return found{unread: true}
	}
	for _, name := range names {
		beside, uploaded := source.VisibleOfUploaded(name)
		if !source.Reserved(dir, false, name) || !uploaded && !strings.HasSuffix(name, source.RemoteSuffix) {
			continue
		}
		rec, err := marker.Read(dir, name)
		switch {
		case err == nil:
			at.uploads[keyOf(rec)] = true
		case errors.Is(err, unix.ENOENT): // on its way: the catalog knows it
		case uploaded && slices.Contains(names, beside): // the segment is whole, whatever the record said
		default:
			at.unread = true
		}
	}
	return at
}

// partitionOf returns the partition that an incarnation is of now; nil if there is none.
func (v *Volume) partitionOf(inc marker.Incarnation) *Partition {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		if p.state.ID() == inc {
			return p
		}
	}
	return nil
}

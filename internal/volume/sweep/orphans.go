package sweep

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
)

// An orphan is an upload that is in the store although no intent, marker or tombstone references
// it, for example because its PUT took effect long after the attempt was abandoned. An orphan gets
// a tombstone, and is then garbage-collected like any other upload.

// defaultMaxPending is the default of Orphans.MaxPending.
const defaultMaxPending = 5000

// Table is what the search for orphans asks of a volume's segment table.
type Table interface {
	Broker() *layout.Broker // nil while the layout is undecided
	// InUse tells which of the uploads a marker references, or may reference.
	InUse([]marker.Marker) *deletion.Usage
	// AnyStateUnreadable reports whether the incarnation of a partition is unknown.
	AnyStateUnreadable() bool
	// DirOf returns the directory of an incarnation's partition, or false if it has none.
	DirOf(marker.Incarnation) (linux.Handle, bool)
	// EachMarker visits the marker of each file. visit must not block.
	EachMarker(visit func(marker.Marker))
}

// Orphans decides which of the objects that a sweep has found are unused, and writes their tombstones.
type Orphans struct {
	Table     Table
	Disk      *disk.Disk
	Owner     *ownership.Manager
	Registry  *backing.Registry
	Deletions *deletion.Queue
	History   *history.Keeper
	Prefix    string
	// MaxPending is the number of a partition's tombstones at which its orphans wait. 0 selects the default.
	MaxPending int
}

// TombstoneOrphans writes tombstones for the given uploads that are orphans and whose objects are
// all older than before, by the store's clock. It fails unless the store confirms that this mount
// owns the volume, which takes two requests.
func (o *Orphans) TombstoneOrphans(ctx context.Context, all []bucket.Upload, before time.Time) (bucket.OrphanResult, error) {
	if err := o.Owner.Check(objstore.WithPriority(ctx, objstore.Housekeeping)); err != nil {
		return bucket.OrphanResult{}, err
	}
	pass, err := o.newOrphanPass(all)
	if err != nil {
		return bucket.OrphanResult{}, err
	}
	for _, u := range all {
		if err := ctx.Err(); err != nil {
			return pass.result, err
		}
		if pass.referenced(u.Record) {
			continue
		}

		// An upload of any age counts here, because a sweep that finds none removes the period.
		unconfirmed, err := pass.noteIfUnconfirmed(u)
		if err != nil {
			return pass.result, err
		}
		if unconfirmed || !u.Newest.Before(before) {
			continue
		}

		if err := pass.collect(u); err != nil {
			return pass.result, err
		}
	}
	return pass.result, nil
}

// orphanPass is the state of one call of [Orphans.TombstoneOrphans]. It is not safe for concurrent
// use.
type orphanPass struct {
	*Orphans
	takenOver   time.Time        // older objects may belong to the disk that owned the volume until then
	unconfirmed []backing.Period // objects of these periods may belong to a later state of this disk
	usage       *deletion.Usage
	tracked     map[deletion.UploadKey]bool // has an intent or a tombstone
	pending     map[marker.Incarnation]int  // the number of tombstones
	markers     map[marker.Incarnation]dirMarkers
	result      bucket.OrphanResult
}

// dirMarkers describes the marker files in a partition's directory.
type dirMarkers struct {
	uploads    map[deletion.UploadKey]bool
	unreadable bool // at least one marker file cannot be read
}

// newOrphanPass reads the intents, the segment table and the tombstones. This order misses no
// upload that changes state meanwhile: an intent becomes a marker or a tombstone, and a marker a
// tombstone.
func (o *Orphans) newOrphanPass(all []bucket.Upload) (*orphanPass, error) {
	h := o.Disk.Housekeeping.Read()
	p := &orphanPass{
		Orphans: o, takenOver: h.Taken, unconfirmed: h.Unconfirmed,
		tracked: map[deletion.UploadKey]bool{}, pending: map[marker.Incarnation]int{}, markers: map[marker.Incarnation]dirMarkers{},
	}
	names, err := linux.Names(o.Disk.Intents)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if rec, err := backing.ParseUpload(name); err == nil {
			p.tracked[deletion.KeyOf(rec)] = true
		}
	}
	candidates := make([]marker.Marker, len(all))
	for i, u := range all {
		candidates[i] = u.Record
	}
	p.usage = o.Table.InUse(candidates)
	for _, t := range o.Deletions.List() {
		p.tracked[deletion.KeyOf(t.Record)] = true
		p.pending[t.Record.Incarnation]++
	}
	if o.Table.AnyStateUnreadable() {
		p.usage.BlockAll()
	}
	return p, nil
}

func (p *orphanPass) referenced(rec marker.Marker) bool {
	return p.tracked[deletion.KeyOf(rec)] || p.usage.Referenced(rec)
}

// noteIfUnconfirmed reports whether an unreferenced upload is from a period of
// [backing.Housekeeping.Unconfirmed]. It then makes that period permanent.
func (p *orphanPass) noteIfUnconfirmed(u bucket.Upload) (bool, error) {
	hasUpload := func(period backing.Period) bool { return period.Contains(u.Newest) }
	i := slices.IndexFunc(p.unconfirmed, hasUpload)
	if i < 0 {
		return false, nil
	}

	p.result.Foreign++
	if p.unconfirmed[i].HasOrphans {
		return true, nil
	}
	p.unconfirmed[i].HasOrphans = true
	return true, p.Disk.Housekeeping.Update(func(h *backing.Housekeeping) {
		if i := slices.IndexFunc(h.Unconfirmed, hasUpload); i >= 0 {
			h.Unconfirmed[i].HasOrphans = true
		}
	})
}

// collect writes a tombstone for an unreferenced upload if that is safe, and counts the outcome.
func (p *orphanPass) collect(u bucket.Upload) error {
	// The tombstone needs its incarnation's registry entry, which may have no other user yet.
	p.Registry.Lock()
	defer p.Registry.Unlock()
	switch verdict, err := p.classify(u); {
	case err != nil:
		return err
	case verdict == isForeign:
		p.result.Foreign++
		return nil
	case verdict == mustWait:
		p.result.Held++
		return nil
	}
	if err := p.Deletions.AddOrphan(u.Record); err != nil {
		return err
	}
	p.pending[u.Record.Incarnation]++
	p.result.Uploads++
	p.result.Bytes += u.Bytes()
	return nil
}

// verdict says whether an unreferenced upload gets a tombstone.
type verdict int

const (
	isOrphan  verdict = iota
	mustWait          // its partition has a missing or unreadable file, or too many tombstones
	isForeign         // it may belong to an earlier disk of the volume, or to a later version
)

// classify decides about an upload that neither the segment table nor .tierfs references.
func (p *orphanPass) classify(u bucket.Upload) (verdict, error) {
	inc := u.Record.Incarnation
	reg, registered := p.Registry.Get(inc)
	limit := p.MaxPending
	if limit <= 0 {
		limit = defaultMaxPending
	}
	switch {
	case !u.Newest.After(p.takenOver), registered && (reg.Prefix != u.Prefix || p.Owner.Inherited(reg)):
		return isForeign, nil
	// readMarkers finds only the directory of an incarnation that is not attached.
	case reg.Shift != 0, p.usage.Blocked(u.Record), p.pending[inc] >= limit:
		return mustWait, nil
	case !registered:
		return p.register(u)
	case !knownSuffixes(reg.Layout, u.Suffixes):
		return isForeign, nil
	}
	markers, ok := p.markers[inc]
	if !ok {
		markers = p.readMarkers(inc)
		p.markers[inc] = markers
	}
	if markers.unreadable || markers.uploads[deletion.KeyOf(u.Record)] {
		return mustWait, nil
	}
	return isOrphan, nil
}

// knownSuffixes reports whether this version writes objects with all of the given suffixes.
func knownSuffixes(kind layout.Kind, suffixes []string) bool {
	ours := []string{bucket.LogSuffix, bucket.SidecarSuffix, bucket.ChecksumsSuffix}
	if rules, err := layout.Find(kind, 0); err == nil {
		ours = append(ours, rules.SidecarSuffixes()...)
	}
	return !slices.ContainsFunc(suffixes, func(s string) bool { return !slices.Contains(ours, s) })
}

// register adds an upload's unknown incarnation to the registry, so that a tombstone can locate the
// objects. The incarnation is certain to be this volume's only if the volume's name is its random
// id, which no other volume can have used.
func (p *orphanPass) register(u bucket.Upload) (verdict, error) {
	inc := u.Record.Incarnation
	id := p.Owner.Identity()
	root := bucket.JoinKey(p.Prefix, id.Name) + "/"
	rules := p.Table.Broker()
	inOwnPrefix := strings.HasPrefix(u.Prefix, root)
	if id.Name != id.ID || rules == nil || !inOwnPrefix || !knownSuffixes(rules.Kind(), u.Suffixes) {
		return isForeign, nil
	}
	if p.usage.AnyBlocked() { // a missing segment may belong to any incarnation
		return mustWait, nil
	}
	path := strings.TrimSuffix(strings.TrimPrefix(u.Prefix, root), "/"+inc.String())
	reg := bucket.Registration{Prefix: u.Prefix, Path: path, Layout: rules.Kind()}
	err := p.Registry.Create("sweep:registry", inc, reg)
	if errors.Is(err, unix.EEXIST) { // the entry exists but is unreadable
		return mustWait, nil
	}
	if err != nil {
		return mustWait, err
	}
	return isOrphan, nil
}

// readMarkers reads every marker file in the directory of an incarnation's partition. That includes
// markers that were set aside, which the segment table does not know.
func (o *Orphans) readMarkers(inc marker.Incarnation) dirMarkers {
	handle, ok := o.Table.DirOf(inc)
	if !ok {
		return dirMarkers{}
	}
	dir, err := o.Disk.OpenDir(handle)
	if errors.Is(err, unix.ESTALE) {
		return dirMarkers{} // the directory was removed
	}
	if err != nil {
		return dirMarkers{unreadable: true}
	}
	defer unix.Close(dir)
	names, err := linux.Names(dir)
	if err != nil {
		return dirMarkers{unreadable: true}
	}
	found := dirMarkers{uploads: map[deletion.UploadKey]bool{}}
	for _, name := range names {
		segment, uploaded := backing.VisibleOfUploaded(name)
		isMarker := uploaded || strings.HasSuffix(name, backing.RemoteSuffix)
		if !backing.Reserved(dir, false, name) || !isMarker {
			continue
		}
		rec, err := marker.Read(dir, name)
		switch {
		case err == nil:
			found.uploads[deletion.KeyOf(rec)] = true
		case errors.Is(err, unix.ENOENT): // the marker is being renamed, so the segment table knows it
		case uploaded && slices.Contains(names, segment): // the segment is local and needs no object
		default:
			found.unreadable = true
		}
	}
	return found
}

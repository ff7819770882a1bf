package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// discoveryRounds is the number of rounds between two searches for the indexes of other volumes.
	// An unknown peer only causes duplicate uploads.
	discoveryRounds = 30
	// settleRounds is the number of rounds in which all indexes are read after a new partition has
	// appeared, or searched for after the startup. The other replicas publish theirs meanwhile.
	settleRounds = 3
	// peerConcurrency is the number of concurrent requests for indexes.
	peerConcurrency = 8
)

// peers are the indexes of the other volumes under the same prefix.
type peers struct {
	all     map[tail.Location]*peer
	having  map[replicaKey][]*peer // those with a replica of a partition
	rounds  int                    // calls of refresh
	readAll int                    // further rounds in which the indexes without a common partition are read too

	published recentLists // what the peers may know of this volume
}

// peer is what this volume knows about another.
type peer struct {
	excerpt
	info    objstore.Info // of the version that was read
	changed time.Time     // when this version was first seen; zero if it is the first that was seen
	seen    time.Time     // like changed, but also set for the first version
	// stale is set if this version is so old that the volume's segments and manifests may be gone:
	// `tierfs gc` keeps the index of a volume that it removes if the packs are needed, and so does a
	// new volume that takes the name.
	stale bool
	// dead is set if this version has stayed in place although the peer had records to publish.
	dead bool
}

// excerpt is the part of another volume's index that concerns this volume.
type excerpt struct {
	volume   string
	running  bool
	replicas map[replicaKey]peerReplica
	common   []fingerprint // of the replicas that both indexes have
	list     []byte        // all the peer's fingerprints, encoded
	digest   uint64        // of list; 0 if this volume has got a replica since
}

// peerReplica is a current replica of a peer.
type peerReplica struct {
	epochs                     kafka.Epochs
	start, uploaded, watermark uint64
	pieces                     spans
	removed, cleaned           spans // the pieces in its history
}

// reached reports whether the peer has committed a replica's records up to a high watermark.
func (p peerReplica) reached(r *replica, watermark uint64) bool {
	if watermark == 0 || p.watermark < watermark {
		return watermark == 0
	}
	own, other := r.Epochs.At(watermark-1), p.epochs.At(watermark-1)
	return own == other || own == kafka.NoEpoch || other == kafka.NoEpoch
}

// refreshPeers reads the indexes that have changed. After an error a peer keeps its last known
// state, and soon counts as behind. added is set if the volume has a new partition.
func (r *round) refreshPeers(ctx context.Context, added bool) {
	ps := &r.state.peers
	if r.state.id.Clone {
		return
	}
	if added {
		ps.readAll = settleRounds
	}
	discover := ps.rounds < settleRounds || ps.rounds%discoveryRounds == 0
	if discover {
		if err := r.discover(ctx); err != nil {
			r.opt.Log.Debug("cannot list the tail indexes of other volumes", "err", err)
		}
	}
	var g errgroup.Group
	g.SetLimit(peerConcurrency)
	own := r.state.ownReplicas()
	for at, p := range ps.all {
		if added {
			p.digest = 0
		}
		if discover || ps.readAll > 0 || len(p.replicas) > 0 {
			g.Go(func() error { return r.readPeer(ctx, at, p, own, added) })
		}
	}
	if err := g.Wait(); err != nil {
		r.opt.Log.Debug("cannot read the tail index of another volume", "err", err)
	}
	ps.having = make(map[replicaKey][]*peer, len(own))
	for _, p := range ps.all {
		p.stale = r.now.Sub(p.seen) > bucket.HeartbeatTimeout
		for key := range p.replicas {
			ps.having[key] = append(ps.having[key], p)
		}
	}
	ps.rounds, ps.readAll = ps.rounds+1, max(0, ps.readAll-1)
}

// discover finds the indexes of the other volumes.
func (r *round) discover(ctx context.Context) error {
	s := r.state
	names, err := bucket.PagerBelow(r.opt.Store, s.id.Prefix).Directories(ctx)
	if err != nil {
		return err
	}

	found, active := s.peers.inActiveDirs(r.old)
	for _, name := range names {
		dir := bucket.JoinKey(s.id.Prefix, name)
		if dir == s.at.Dir || active[dir] || !bucket.ValidName(name) {
			continue
		}
		page, err := objstore.NextPage(ctx, r.opt.Store, tail.IndexPrefix(dir), "", objstore.ListOptions{})
		if err != nil {
			return err
		}
		for _, o := range page.Objects {
			if at, ok := tail.ParseIndexKey(o.Key); ok {
				found[at] = s.peers.all[at]
				if found[at] == nil {
					found[at] = &peer{}
				}
			}
		}
	}
	s.peers.all = found
	return nil
}

// inActiveDirs returns the key directories in which a running volume has changed its index after a time,
// and the peers in them. These need no listing: a further index appears only if another volume takes
// the name.
func (ps *peers) inActiveDirs(since time.Time) (map[tail.Location]*peer, map[string]bool) {
	active := map[string]bool{}
	for at, p := range ps.all {
		if p.running && p.changed.After(since) {
			active[at.Dir] = true
		}
	}

	found := map[tail.Location]*peer{}
	for at, p := range ps.all {
		if active[at.Dir] {
			found[at] = p
		}
	}
	return found, active
}

// readPeer updates a peer if its index has changed, or if again is set.
func (r *round) readPeer(ctx context.Context, at tail.Location, p *peer, own ownReplicas, again bool) error {
	info, err := r.opt.Store.Head(ctx, at.IndexKey())
	same := err == nil && tail.Unchanged(info, p.info)
	if same && !again {
		return nil
	}
	var e excerpt
	if err == nil {
		e, err = r.readExcerpt(ctx, at, info, p.excerpt, own)
	}
	if errors.Is(err, codec.ErrKey) { // the peer covers nothing until a later search can read it
		*p = peer{}
		return err
	}
	if objstore.IsObjectFault(err) || errors.Is(err, tail.ErrNewer) {
		*p = peer{info: info}
		return nil
	}
	if err != nil {
		return err
	}
	if !same {
		p.seen = r.now
	}
	if !same && p.info.Key != "" {
		p.changed = r.now
		p.dead = false
	}
	p.info = info
	p.excerpt = e
	return nil
}

// readExcerpt reads a peer's summary, or else its whole index. before is the previous excerpt.
func (r *round) readExcerpt(ctx context.Context, at tail.Location, index objstore.Info, before excerpt, own ownReplicas) (excerpt, error) {
	if summary := tail.SummaryOf(index); summary != nil {
		e, err := r.readSummary(ctx, at, summary, before, own)
		if !errors.Is(err, errMismatch) && !objstore.IsObjectFault(err) {
			return e, err
		}
	}
	x, err := at.ReadIndex(ctx, r.opt.Store, index.Size)
	if err != nil {
		return excerpt{}, err
	}
	all := fingerprintsOf(x)
	e := excerpt{volume: x.Volume, running: x.State == tail.Running, common: own.among(all), list: encodeFingerprints(all)}
	e.digest = xxh3.Hash(e.list)
	if !x.Clone && x.State != tail.Disabled && r.state.cooperatesWith(at, x.Volume) {
		e.replicas = currentReplicas(x, func(key replicaKey) bool { return r.state.replicas[key] != nil })
	}
	return e, nil
}

// cooperatesWith reports whether an index is that of another volume of the same cluster. An index of
// the same volume id in another directory is a copy.
func (s *state) cooperatesWith(at tail.Location, volume string) bool {
	return at.ID == tail.IDOf(volume, s.id.Cluster) && volume != s.id.ID
}

// currentReplicas returns the wanted replicas of an index that are not removed.
func currentReplicas(x *tail.Index, wanted func(replicaKey) bool) map[replicaKey]peerReplica {
	replicas := map[replicaKey]peerReplica{}
	for _, one := range x.Partitions {
		if key := (replicaKey{one.Name, one.TopicID}); one.Removed.IsZero() && wanted(key) {
			pieces := slices.Clone(spansOf(one.Pieces)) // frees the capacity for one span per piece
			replicas[key] = peerReplica{epochs: one.Epochs, start: one.Start, uploaded: one.Uploaded, watermark: one.Watermark, pieces: pieces}
		}
	}
	for _, one := range x.History {
		key := replicaKey{one.Name, one.TopicID}
		other, common := replicas[key]
		switch {
		case !common:
			continue
		case one.Cleaned:
			other.cleaned = append(other.cleaned, spansOf(one.Pieces)...).joined()
		default:
			other.removed = append(other.removed, spansOf(one.Pieces)...).joined()
		}
		replicas[key] = other
	}
	return replicas
}

// coverage returns the offsets of a replica's lineage that the peers have stored. The pieces of a
// removed replica do not count, because their volume deletes them once another has the records.
func (ps *peers) coverage(r *replica) (out spans) {
	for _, p := range ps.having[r.key()] {
		other := p.replicas[r.key()]
		if !other.sharesRecords(r) {
			continue
		}
		diverges := other.epochs.DivergesAt(r.Epochs)
		if !p.stale && other.uploaded <= diverges { // beyond that, its last usable segment is unknown
			from := other.start
			// The peer's deleted offsets count only if its remaining epochs show the same lineage.
			if len(other.epochs) > 0 && other.epochs[0].Start < diverges {
				from = other.firstStored(r)
				for _, s := range other.removed {
					out = append(out, span{s.from, min(s.next, other.start)})
				}
			}
			if from < other.uploaded {
				out = append(out, span{from, other.uploaded})
			}
		}
		for _, s := range other.pieces {
			out = append(out, span{s.from, min(s.next, diverges)})
		}
	}
	return out.joined()
}

// sharesRecords reports whether the peer's records count for a replica, up to where their leader
// epochs differ. Kafka trims the epochs at the log start offset, and a history has earlier records.
// Those are known to be the same only if both replicas have the same epoch at some offset.
func (p peerReplica) sharesRecords(r *replica) bool {
	if r.log == nil || !r.log.KeepsHistory {
		return true
	}
	return len(p.epochs) > 0 && len(r.Epochs) > 0 &&
		p.epochs.DivergesAt(r.Epochs) > max(p.epochs[0].Start, r.Epochs[0].Start)
}

// firstStored returns the offset from which on the peer's uploads and deletions count for a replica.
// With a history, the peer may have removed records that it never stored, or never had them, so only
// its first segment counts.
func (p peerReplica) firstStored(r *replica) uint64 {
	if r.log == nil || !r.log.KeepsHistory {
		return 0
	}
	if i := r.log.segmentOf(p.start); i >= 0 && p.uploaded > p.start {
		return r.log.Segments[i].Base
	}
	return p.start
}

// history returns the offsets of a replica whose pieces are in the history of a peer.
func (ps *peers) history(r *replica) (out spans) {
	for _, p := range ps.having[r.key()] {
		if other := p.replicas[r.key()]; other.sharesRecords(r) {
			out = slices.Concat(out, other.removed, other.cleaned)
		}
	}
	return out
}

// markDead marks the peers that have not reached the high watermark that this replica had at the
// time old, and have not written an index since. Other partitions then need not wait for them.
func (ps *peers) markDead(r *replica, watermark uint64, old time.Time) {
	for _, p := range ps.having[r.key()] {
		if other := p.replicas[r.key()]; !other.reached(r, watermark) && !p.changed.After(old) {
			p.dead = true
		}
	}
}

// isFirst reports whether no peer that keeps up precedes this volume in the order of a partition's
// replicas. A peer keeps up if it has reached the given high watermark. All volumes compute the same
// order, and it differs between partitions, which spreads the uploads.
func (ps *peers) isFirst(r *replica, volume string, watermark uint64) bool {
	rank := func(volume string) uint64 { return xxh3.HashString(r.TopicID + "/" + r.Name + "/" + volume) }
	for _, p := range ps.having[r.key()] {
		other := p.replicas[r.key()]
		if p.running && !p.dead && other.reached(r, watermark) && rank(p.volume) < rank(volume) {
			return false
		}
	}
	return true
}

// lastListed reports whether a peer has a replica of the partition, and when the last new index with
// it was seen. That time is zero if no such index has changed.
func (ps *peers) lastListed(r *replica) (changed time.Time, listed bool) {
	for _, p := range ps.having[r.key()] {
		listed = true
		if p.changed.After(changed) {
			changed = p.changed
		}
	}
	return changed, listed
}

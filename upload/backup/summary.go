package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// In a large cluster, each peer needs a small part of a volume's index. The volume therefore stores a
// [tail.Summary] before each index. Its common section has the fingerprints of all replicas. Each peer's
// own section has the replicas whose fingerprints both volumes have, and the writer's new ones. If one is
// missing, because the writer did not know of the peer's replica yet, the peer reads the whole index.
// Both ways give the same result.

// replicaID is a hash of a [replicaKey], of 56 bits.
type replicaID uint64

func (k replicaKey) id() replicaID { return replicaID(xxh3.HashString(k.topicID+"/"+k.name) >> 8) }

// fingerprint has 24 bits of a [replicaID]. A collision only adds an entry to a section.
type fingerprint uint32

func (id replicaID) fingerprint() fingerprint { return fingerprint(id >> 32) }

// fingerprintsOf returns the ascending fingerprints of the replicas in an index, also the removed ones.
func fingerprintsOf(x *tail.Index) (all []fingerprint) {
	for _, p := range x.Partitions {
		all = append(all, replicaKey{p.Name, p.TopicID}.id().fingerprint())
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// ownReplicas has the volume's replicas by fingerprint.
type ownReplicas map[fingerprint][]*replica

func (s *state) ownReplicas() ownReplicas {
	own := ownReplicas{}
	for key, rep := range s.replicas {
		f := key.id().fingerprint()
		own[f] = append(own[f], rep)
	}
	return own
}

// among returns those of the fingerprints that the volume has too.
func (own ownReplicas) among(all []fingerprint) (common []fingerprint) {
	for _, f := range all {
		if own[f] != nil {
			common = append(common, f)
		}
	}
	return common
}

// entrySize is the usual size of a replica in a section, in bytes.
const entrySize = 50

// maxAnnounced is the highest number of new replicas that are described to all readers.
const maxAnnounced = 100

// writeSummary stores the summary of an index. It returns nil if the peers have to read the index.
func (r *round) writeSummary(ctx context.Context, x *tail.Index) *tail.Summary {
	s := r.state
	readers := map[tail.ID][]fingerprint{}
	indexSize := x.EstimatedSize()
	var savings int64
	for at, p := range s.peers.all {
		if len(p.common) > 0 {
			readers[at.ID] = append(readers[at.ID], p.common...)
			savings += indexSize - entrySize*int64(len(p.common))
		}
	}
	if r.last || savings < r.opt.MinSavings {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.opt.Interval/4) // the index must not wait for long
	defer cancel()
	all := fingerprintsOf(x)
	list := encodeFingerprints(all)
	summary := tail.NewSummary(s.nextPack, xxh3.Hash(list), len(readers))
	s.nextPack++
	s.packs[summary.Pack] = &pack{} // no index uses it, so it is deleted after the grace period

	entries := encodeEntries(x)
	sections := map[tail.Slot][]byte{tail.CommonSlot: list}
	recent := s.peers.published.advance(all)
	if len(recent.added)+len(recent.removed) > 0 {
		sections[tail.ChangesSlot] = recent.encode()
	}
	var announced []fingerprint
	if len(recent.added) <= maxAnnounced {
		announced = recent.added
	}
	for reader, common := range readers {
		slot := summary.SlotOf(reader)
		if sections[slot] == nil {
			sections[slot] = encodeHeader(x)
		}
		for _, f := range union(common, announced) {
			sections[slot] = append(sections[slot], entries[f]...)
		}
	}
	if err := s.at.WriteSummary(ctx, r.opt.Store, summary, sections); err != nil {
		r.opt.Log.Debug("cannot store the summary of the tail index", "err", err)
		return nil
	}
	s.packs[summary.Pack].Size = summary.Size
	return summary
}

var errMismatch = errors.New("the summary does not describe all common replicas")

// readSummary returns a peer's excerpt from its summary. before is the previous excerpt.
func (r *round) readSummary(ctx context.Context, at tail.Location, summary *tail.Summary, before excerpt, own ownReplicas) (excerpt, error) {
	e := excerpt{digest: summary.Digest, list: before.list}
	candidates := before.common
	if summary.Digest != before.digest {
		list, err := r.readList(ctx, at, summary, before.list)
		if err != nil {
			return excerpt{}, err
		}
		e.list = list
		candidates = decodeFingerprints(list)
	}
	e.common = own.among(candidates)
	if len(e.common) == 0 {
		return e, nil
	}
	section, err := at.ReadSection(ctx, r.opt.Store, summary, summary.SlotOf(r.state.at.ID))
	if err != nil {
		return excerpt{}, err
	}
	err = e.decodeSection(section, before, own)
	if !r.state.cooperatesWith(at, e.volume) {
		e.replicas = nil
	}
	return e, err
}

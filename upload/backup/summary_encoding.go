package backup

import (
	"bytes"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// This file encodes the sections of a summary, as docs/reference/formats.md specifies.

func encodeFingerprints(ascending []fingerprint) []byte {
	b := tail.AppendVarints(nil, uint64(len(ascending)))
	var previous fingerprint
	for _, f := range ascending {
		b = tail.AppendVarints(b, uint64(f-previous))
		previous = f
	}
	return b
}

func decodeFingerprints(b []byte) []fingerprint { return nextFingerprints(&tail.Varints{Rest: b}) }

func nextFingerprints(in *tail.Varints) (all []fingerprint) {
	var f fingerprint
	for range in.Count() {
		f += fingerprint(in.Next())
		all = append(all, f)
	}
	return all
}

func (c changes) encode() []byte {
	return append(encodeFingerprints(c.added), encodeFingerprints(c.removed)...)
}

func decodeChanges(b []byte) changes {
	in := &tail.Varints{Rest: b}
	return changes{added: nextFingerprints(in), removed: nextFingerprints(in)}
}

func encodeHeader(x *tail.Index) []byte { return append([]byte(x.Volume), 0, byte(x.State)) }

// encodeEntries returns the entries for the replicas of an index.
func encodeEntries(x *tail.Index) map[fingerprint][]byte {
	current := currentReplicas(x, func(replicaKey) bool { return true })
	entries := map[fingerprint][]byte{}
	for _, one := range x.Partitions {
		key := replicaKey{one.Name, one.TopicID}
		id := key.id()
		b := tail.AppendVarints(entries[id.fingerprint()], uint64(id))
		if p, ok := current[key]; ok {
			b = p.appendTo(append(b, 1))
		} else {
			b = append(b, 0)
		}
		entries[id.fingerprint()] = b
	}
	return entries
}

// A partition can have hundreds of leader epochs. An entry has the first, which retention changes, and
// the last recentEpochs. For the others it has a hash, because the reader knows them already.
const recentEpochs = 2

func (p peerReplica) appendTo(b []byte) []byte {
	epochs := p.epochs
	var omitted uint64
	if recent := len(epochs) - recentEpochs; recent > 1 {
		omitted = hashEpochs(epochs[1:recent])
		epochs = slices.Concat(epochs[:1], epochs[recent:])
	}
	b = appendEpochs(b, epochs)
	b = tail.AppendVarints(b, omitted, p.start, p.uploaded-p.start, p.watermark-p.uploaded)
	for _, set := range []spans{p.removed, p.cleaned, p.pieces} {
		b = tail.AppendVarints(b, uint64(len(set)))
		for _, s := range set {
			b = tail.AppendVarints(b, p.watermark-s.next, s.next-s.from)
		}
	}
	return b
}

func appendEpochs(b []byte, epochs kafka.Epochs) []byte {
	b = tail.AppendVarints(b, uint64(len(epochs)))
	var previous kafka.Epoch
	for _, e := range epochs {
		b = tail.AppendVarints(b, uint64(e.Epoch-previous.Epoch), e.Start-previous.Start)
		previous = e
	}
	return b
}

func hashEpochs(epochs kafka.Epochs) uint64 { return xxh3.Hash(appendEpochs(nil, epochs))>>8 | 1 }

// decodeReplica is the inverse of appendTo. omitted is the hash of the epochs that p lacks, or 0.
func decodeReplica(in *tail.Varints) (p peerReplica, omitted uint64) {
	var e kafka.Epoch
	for range in.Count() {
		e.Epoch += int32(in.Next())
		e.Start += in.Next()
		p.epochs = append(p.epochs, e)
	}
	omitted = in.Next()
	p.start = in.Next()
	p.uploaded = p.start + in.Next()
	p.watermark = p.uploaded + in.Next()
	for _, set := range []*spans{&p.removed, &p.cleaned, &p.pieces} {
		for range in.Count() {
			next := p.watermark - in.Next()
			*set = append(*set, span{next - in.Next(), next})
		}
	}
	return p, omitted
}

// restoreEpochs inserts the omitted epochs from one of the known lists, and reports whether it could.
func (p *peerReplica) restoreEpochs(omitted uint64, known ...kafka.Epochs) bool {
	if omitted == 0 || len(p.epochs) < 2 {
		return omitted == 0
	}
	outside := func(e kafka.Epoch) bool { return e.Epoch <= p.epochs[0].Epoch || e.Epoch >= p.epochs[1].Epoch }
	for _, candidate := range known {
		between := slices.DeleteFunc(slices.Clone(candidate), outside)
		if hashEpochs(between) == omitted {
			p.epochs = slices.Concat(p.epochs[:1], between, p.epochs[1:])
			return true
		}
	}
	return false
}

// decodeSection completes an excerpt that has its common fingerprints.
func (e *excerpt) decodeSection(section []byte, before excerpt, own ownReplicas) error {
	volume, rest, _ := bytes.Cut(section, []byte{0})
	in := &tail.Varints{Rest: rest}
	e.volume = string(volume)
	e.running = tail.State(in.UpTo(uint64(tail.Unmounted))) == tail.Running
	e.replicas = map[replicaKey]peerReplica{}
	described := map[fingerprint]bool{}
	for len(in.Rest) > 0 {
		id := replicaID(in.Next())
		described[id.fingerprint()] = true
		if removed := in.Next() == 0; removed {
			continue
		}
		p, omitted := decodeReplica(in)
		for _, rep := range own[id.fingerprint()] {
			if rep.key().id() != id {
				continue
			}
			if !p.restoreEpochs(omitted, before.replicas[rep.key()].epochs, rep.Epochs) {
				return errMismatch
			}
			e.replicas[rep.key()] = p
		}
	}
	if in.Failed || slices.ContainsFunc(e.common, func(f fingerprint) bool { return !described[f] }) {
		return errMismatch
	}
	return nil
}

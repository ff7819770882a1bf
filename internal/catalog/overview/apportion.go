package overview

import (
	"math"

	"github.com/tierfs/tierfs/internal/bucket/summary"
)

// apportion replaces the mounts' own estimates of their parts of the store with parts that count each
// upload once. A dead volume takes part with its last summary, because its uploads stay until gc.
// The estimates remain while a running mount is too old to publish a sample.
func apportion(volumes []Volume) {
	var sampled, unsampled []*summary.Summary
	for _, v := range volumes {
		switch {
		case v.Clone || v.Summary == nil:
		case v.Summary.Uploads != nil:
			sampled = append(sampled, v.Summary)
		case v.isDead():
			unsampled = append(unsampled, v.Summary)
		default:
			return
		}
	}
	if len(sampled) == 0 {
		return
	}
	current, removed := union{}, union{}
	for _, s := range sampled {
		current.add(s.Uploads.Current)
		removed.add(s.Uploads.Removed)
	}
	removed.subtract(current)
	for _, s := range sampled {
		setPart(s, current.partOf(s.Uploads.Current), removed.partOf(s.Uploads.Removed))
		s.Saved = max(0, int64(s.Uploads.Current.Total())-s.Stored)
	}
	for _, s := range unsampled { // the other replicas have counted its shared uploads
		setPart(s, 0, 0)
	}
}

// union has the uploads of several samples, by id.
type union map[uint64]sampledUpload

type sampledUpload struct {
	weight  float64 // in the most complete sample that has the upload
	volumes int
}

func (u union) add(s summary.Sample) {
	for id := range s.Sizes {
		weight := s.Weight(id)
		if known, ok := u[id]; ok {
			weight = min(weight, known.weight)
		}
		u[id] = sampledUpload{weight, u[id].volumes + 1}
	}
}

// subtract makes u stand for the uploads that other lacks. If other is the less complete sample, a
// common upload gets a negative weight, which makes up for the common ones that other has left out.
func (u union) subtract(other union) {
	for id, one := range u {
		if common, ok := other[id]; ok {
			u[id] = sampledUpload{min(0, one.weight-common.weight), one.volumes}
		}
	}
}

// partOf returns the bytes of a sample, with each upload divided among the volumes that have it.
func (u union) partOf(s summary.Sample) int64 {
	var part float64
	for id := range s.Sizes {
		part += u[id].weight / float64(u[id].volumes)
	}
	return int64(math.Round(max(0, part)))
}

func setPart(s *summary.Summary, stored, removed int64) {
	s.Stored = stored
	s.Removed = removed
	if s.Cost == nil {
		return
	}
	price := s.StoragePrice / (1 << 30)
	s.Cost.StorageMonth = price * float64(stored+s.Tails+removed)
	if s.Cost.HistoryMonth > 0 {
		s.Cost.HistoryMonth = price * float64(removed)
	}
}

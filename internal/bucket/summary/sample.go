package summary

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
)

// sampleSize is the most uploads in a [Sample]. The standard error of a sum is then at most 3.2 %.
const sampleSize = 1024

// Uploads describes the uploads that a volume keeps in the store.
type Uploads struct {
	Current Sample `json:"current"` // of the broker's segments
	Removed Sample `json:"removed"` // of the segments that the broker has removed
}

// Sample is a priority sample of uploads. An upload has the same priority on all volumes, so a reader
// of several samples can count each shared upload once, without a listing of the store.
type Sample struct {
	// Sizes has the stored size, by upload id, of each upload whose priority is above Threshold.
	Sizes     map[uint64]int64 `json:"sizes,omitempty"`
	Threshold float64          `json:"threshold,omitempty"` // 0 if no upload is left out
}

// SampleOf samples uploads, which are given as ids with their stored sizes. An id may be repeated.
func SampleOf(uploads iter.Seq2[uint64, int64]) Sample {
	s := Sample{Sizes: map[uint64]int64{}}
	for id, size := range uploads {
		if priority(id, size) > s.Threshold {
			s.Sizes[id] = size
		}
		if len(s.Sizes) == 2*sampleSize {
			s.trim()
		}
	}
	s.trim()
	return s
}

// priority divides the size by a pseudorandom number in (0, 1]. It is a part of the format.
func priority(id uint64, size int64) float64 {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], id)
	return float64(size) * (1 << 53) / float64(xxh3.Hash(b[:])>>11+1)
}

// trim keeps the uploads with the highest priorities.
func (s *Sample) trim() {
	if len(s.Sizes) <= sampleSize {
		return
	}
	var all []float64
	for id, size := range s.Sizes {
		all = append(all, priority(id, size))
	}
	slices.Sort(all)
	s.Threshold = all[len(all)-sampleSize-1]
	maps.DeleteFunc(s.Sizes, func(id uint64, size int64) bool { return priority(id, size) <= s.Threshold })
}

// Weight returns the bytes for which a sampled upload stands. With a threshold of 8 GiB, for example,
// one in eight uploads of 1 GiB is sampled, and so each stands for 8 GiB.
func (s Sample) Weight(id uint64) float64 { return max(float64(s.Sizes[id]), s.Threshold) }

// Total estimates the size of all uploads.
func (s Sample) Total() (sum float64) {
	for id := range s.Sizes {
		sum += s.Weight(id)
	}
	return sum
}

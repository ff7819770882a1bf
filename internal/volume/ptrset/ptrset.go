// Package ptrset has a hash table of pointers to values that contain their own key. An entry takes
// about 15 bytes. In a Go map from file handles, which has a copy of each key, it takes 40 to 80.
package ptrset

import (
	"hash/maphash"
	"iter"
)

// A Set has at most one value for each key. Like a map, it allows concurrent reads, and does not
// shrink.
type Set[K comparable, V any] struct {
	keyOf func(*V) K
	seed  maphash.Seed
	count int

	// The table uses linear probing. A slot is free if its hash is 0. With the hashes at hand,
	// neither a collision nor growth has to read a value.
	hashes []uint32
	values []*V
}

// New returns an empty set. The key of a value must not change.
func New[K comparable, V any](keyOf func(*V) K) *Set[K, V] {
	s := &Set[K, V]{keyOf: keyOf, seed: maphash.MakeSeed()}
	s.Grow(1)
	return s
}

// Len returns the number of values.
func (s *Set[K, V]) Len() int { return s.count }

// Get returns the value with the key, or nil.
func (s *Set[K, V]) Get(key K) *V {
	slot, _ := s.find(key)
	return s.values[slot]
}

// Put adds a value, or replaces the value with the same key.
func (s *Set[K, V]) Put(v *V) {
	s.Grow(1)
	slot, hash := s.find(s.keyOf(v))
	if s.hashes[slot] == 0 {
		s.count++
	}
	s.hashes[slot], s.values[slot] = hash, v
}

// Delete removes the value with the key, if there is one.
func (s *Set[K, V]) Delete(key K) {
	slot, _ := s.find(key)
	if s.hashes[slot] == 0 {
		return
	}
	s.count--

	// A search ends at a free slot, so each later value whose search passes the gap moves into it.
	size := len(s.hashes)
	for i := s.next(slot); s.hashes[i] != 0; i = s.next(i) {
		fromHome := (i - s.home(s.hashes[i]) + size) % size
		fromGap := (i - slot + size) % size
		if fromHome >= fromGap {
			s.hashes[slot], s.values[slot] = s.hashes[i], s.values[i]
			slot = i
		}
	}
	s.hashes[slot], s.values[slot] = 0, nil
}

// Clear removes all values.
func (s *Set[K, V]) Clear() { *s = *New(s.keyOf) }

// All iterates over the values in no order. The set must not change meanwhile.
func (s *Set[K, V]) All() iter.Seq[*V] {
	return func(yield func(*V) bool) {
		for _, v := range s.values {
			if v != nil && !yield(v) {
				return
			}
		}
	}
}

// Grow makes space for n more values.
func (s *Set[K, V]) Grow(n int) {
	needed := s.count + n
	if needed <= len(s.hashes)*7/8 {
		return
	}

	hashes, values := s.hashes, s.values
	size := needed*7/5 + 8
	s.hashes, s.values = make([]uint32, size), make([]*V, size)
	for i, hash := range hashes {
		if hash == 0 {
			continue
		}
		slot := s.home(hash)
		for s.hashes[slot] != 0 {
			slot = s.next(slot)
		}
		s.hashes[slot], s.values[slot] = hash, values[i]
	}
}

// find returns the slot of a key, or the free slot that the key would get.
func (s *Set[K, V]) find(key K) (slot int, hash uint32) {
	hash = uint32(maphash.Comparable(s.seed, key)) | 1
	for slot = s.home(hash); s.hashes[slot] != 0; slot = s.next(slot) {
		if s.hashes[slot] == hash && s.keyOf(s.values[slot]) == key {
			break
		}
	}
	return slot, hash
}

// home returns the slot at which the search for a hash begins.
func (s *Set[K, V]) home(hash uint32) int { return int(uint64(hash) * uint64(len(s.hashes)) >> 32) }

func (s *Set[K, V]) next(slot int) int {
	if slot+1 == len(s.hashes) {
		return 0
	}
	return slot + 1
}

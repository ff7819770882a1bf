package sim

import (
	"iter"
	"slices"
)

// maxAdded is the number of new keys that are buffered before they are merged into the sorted keys.
// Without the buffer, alternating between Put and List would sort all keys each time.
const maxAdded = 4096

// addKey adds a new key to the listing order. s.mu must be held.
func (s *Store) addKey(key string) {
	if s.sorted == nil {
		return
	}
	_, old := slices.BinarySearch(s.sorted, key)
	if i, found := slices.BinarySearch(s.added, key); !old && !found {
		s.added = slices.Insert(s.added, i, key)
	}
	if len(s.added) > maxAdded {
		s.sorted = slices.Collect(s.keysFrom(""))
		s.added = nil
	}
}

// keysFrom yields the keys that are at least from, in ascending order, including deleted keys. s.mu
// must be held.
func (s *Store) keysFrom(from string) iter.Seq[string] {
	return func(yield func(string) bool) {
		i, _ := slices.BinarySearch(s.sorted, from)
		j, _ := slices.BinarySearch(s.added, from)
		for a, b := s.sorted[i:], s.added[j:]; len(a)+len(b) > 0; a = a[1:] {
			if len(a) == 0 || (len(b) > 0 && b[0] < a[0]) {
				a, b = b, a
			}
			if !yield(a[0]) {
				return
			}
		}
	}
}

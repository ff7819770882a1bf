package ptrset

import (
	"maps"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// A set behaves like a map. Small sets often wrap around, and the largest has equal hashes.
func TestAgainstMap(t *testing.T) {
	random := seedtest.Rand(t)
	for _, keys := range []int{1, 7, 20, 100, 1000, 300_000} {
		set := New(func(v *int) int { return *v })
		want := map[int]*int{}
		for range 20_000 + 2*keys {
			key := random.IntN(keys)
			if set.Get(key) != want[key] || set.Len() != len(want) {
				t.Fatalf("%d keys: wrong value for %d, or %d values instead of %d", keys, key, set.Len(), len(want))
			}
			if random.IntN(3) == 0 {
				set.Delete(key)
				delete(want, key)
			} else {
				set.Put(&key)
				want[key] = &key
			}
		}

		got := map[int]*int{}
		for v := range set.All() {
			got[*v] = v
		}
		if !maps.Equal(got, want) {
			t.Errorf("%d keys: the iteration differs from the map", keys)
		}

		set.Clear()
		if set.Len() != 0 || set.Get(0) != nil {
			t.Errorf("%d keys: values remain after Clear", keys)
		}
	}
}

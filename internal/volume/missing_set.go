package volume

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// missingSet has the missing segments of each directory, in ascending order. Its lock is a leaf.
type missingSet struct {
	mu    sync.Mutex
	byDir map[linux.Handle][]missingEntry
}

type missingEntry struct {
	rec marker.Marker
	// skipped is set once a broker has loaded the log without the segment.
	skipped bool
	// disputed is set if the last attempt has found that the object may not return.
	disputed bool
}

func findMissing(entries []missingEntry, start uint64) (int, bool) {
	return slices.BinarySearchFunc(entries, start, func(e missingEntry, s uint64) int { return cmp.Compare(e.rec.Start, s) })
}

func (ms *missingSet) add(dir linux.Handle, e missingEntry) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if ms.byDir == nil {
		ms.byDir = map[linux.Handle][]missingEntry{}
	}
	if i, exists := findMissing(ms.byDir[dir], e.rec.Start); !exists {
		ms.byDir[dir] = slices.Insert(ms.byDir[dir], i, e)
	}
}

// take removes an entry, and reports whether there was one.
func (ms *missingSet) take(dir linux.Handle, start uint64) (missingEntry, bool) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	entries := ms.byDir[dir]
	i, exists := findMissing(entries, start)
	if !exists {
		return missingEntry{}, false
	}

	e := entries[i]
	ms.byDir[dir] = slices.Delete(entries, i, i+1)
	if len(entries) == 1 {
		delete(ms.byDir, dir)
	}
	return e, true
}

func (ms *missingSet) update(dir linux.Handle, start uint64, change func(*missingEntry)) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if i, exists := findMissing(ms.byDir[dir], start); exists {
		change(&ms.byDir[dir][i])
	}
}

func (ms *missingSet) forgetDir(dir linux.Handle) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	delete(ms.byDir, dir)
}

func (ms *missingSet) in(dir linux.Handle) []missingEntry {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return slices.Clone(ms.byDir[dir])
}

// lowest returns the lowest base offset of a directory's entries, or limit if that is lower.
func (ms *missingSet) lowest(dir linux.Handle, limit uint64) uint64 {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if entries := ms.byDir[dir]; len(entries) > 0 {
		return min(entries[0].rec.Start, limit)
	}
	return limit
}

func (ms *missingSet) dirs() []linux.Handle {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return slices.Collect(maps.Keys(ms.byDir))
}

package evict

import (
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/volume"
)

// losses records the segments whose object was missing when they were about to be evicted. Such a
// segment is uploaded again, so a store that loses every upload causes an endless cycle. Segments
// are evicted oldest first, so one segment for each partition is enough. The zero value is ready
// for use.
type losses struct {
	mu sync.Mutex
	of map[*volume.Partition]loss
}

type loss struct {
	file           *volume.File
	previous, last time.Time // of the last two losses
}

func (l *losses) add(p *volume.Partition, f *volume.File) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = map[*volume.Partition]loss{}
	}
	next := loss{file: f, last: time.Now()}
	if before := l.of[p]; before.file == f {
		next.previous = before.last
	}
	l.of[p] = next
}

func (l *losses) forget(p *volume.Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.of, p)
}

// repeatedSince reports whether one segment of the partition has lost two uploads since a time.
func (l *losses) repeatedSince(p *volume.Partition, since time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.of[p].previous.Before(since)
}

package loggap

import (
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
)

// A partition is the listing of a partition's backing directory.
type partition struct {
	name  string
	dir   int
	files []file // ascending by base offset
}

// A file is a name that begins with a base offset.
type file struct {
	base         uint64
	name, suffix string
}

// A span is a rolled segment, which should have the offsets from base up to, but without, next.
type span struct{ base, next uint64 }

func openDir(parent int, name string) (int, error) {
	return linux.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// openPartition lists a directory. The caller closes the partition's descriptor.
func openPartition(root int, name string) (*partition, error) {
	dir, err := openDir(root, name)
	if err != nil {
		return nil, err
	}
	names, err := linux.Names(dir)
	if err != nil {
		_ = unix.Close(dir)
		return nil, err
	}
	slices.Sort(names)
	p := &partition{name: name, dir: dir}
	for _, n := range names {
		if base, suffix, ok := segment.ParseBaseOffset(n); ok {
			p.files = append(p.files, file{base, n, suffix})
		}
	}
	return p, nil
}

// rolledAbove returns, in ascending order, the local rolled segments that extend beyond an offset.
// It omits uploaded segments, which were written back before their upload, and those before an
// evicted segment, because an eviction shows that Kafka had flushed them.
func (p *partition) rolledAbove(offset uint64) (spans []span) {
	var base uint64
	local := false // the segment at base has a local log file that is not uploaded
	for _, f := range p.files {
		switch f.suffix {
		case backing.UploadedSuffix:
			local = local && f.base != base
			continue
		case bucket.LogSuffix, backing.RemoteSuffix:
		case bucket.IndexSuffix: // a removed log file is no lost write: `check --repair` may restore it
		default:
			continue
		}
		if f.base != base {
			if local && f.base > offset {
				spans = append(spans, span{base, f.base})
			}
			base = f.base
			local = false
		}
		switch f.suffix {
		case bucket.LogSuffix:
			local = true
		case backing.RemoteSuffix:
			spans = nil
			local = false
		}
	}
	return spans
}

// compacted reports whether the directory has traces of Kafka's log cleaner.
func (p *partition) compacted(broker *layout.Broker) bool {
	state, err := backing.ReadPartition(p.dir)
	return err != nil || state.Never == layout.Compaction || state.Compacted ||
		slices.ContainsFunc(p.files, func(f file) bool { return broker.Disqualifies(f.name) == layout.Compaction })
}

package volume

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// restoreIndexes gives a segment that is being repaired the index files of its upload. Kafka's log
// recovery rebuilds them from a damaged file, and its startup deletes those of a missing one. Without
// its transaction index, a segment would serve aborted records. loaded is set if a broker has it open.
func (tr *Transfers) restoreIndexes(ctx context.Context, p *Partition, rec marker.Marker, loaded bool) error {
	upload, err := tr.reader.UploadOf(rec)
	if err != nil {
		return err
	}
	stored, err := upload.IndexFiles(ctx, tr.store)
	if err != nil {
		return err
	}

	dir, err := tr.disk.OpenDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	stem := segment.FormatBaseOffset(rec.Start)
	local := map[string][]byte{}
	for suffix := range stored {
		local[suffix], _ = durable.ReadFile(dir, stem+suffix, maxSidecarSize) // an unreadable file is replaced
	}

	if loaded && rec.Shared() {
		dropUnsafeIndexes(stored, local, rec.Size, tr.table.Broker())
	}

	for _, suffix := range slices.Sorted(maps.Keys(stored)) {
		if local[suffix] != nil && bytes.Equal(local[suffix], stored[suffix]) {
			continue
		}
		if err := tr.writeThroughMount(ctx, p, rec.Start, stem+suffix, stored[suffix]); err != nil {
			return err
		}
	}
	return nil
}

// dropUnsafeIndexes removes those files from stored that must not replace the local ones under a running
// broker, because the upload may be another replica's. Both maps are keyed by suffix.
func dropUnsafeIndexes(stored, local map[string][]byte, size int64, broker *layout.Broker) {
	index := broker.IndexSuffix()
	own, err := segment.Boundaries(local[index], size, broker.Format())
	if err != nil { // the local files are of no use to the broker
		return
	}

	// An index with the stored positions is the stored one, or damaged: it may be short, have zeros, or have
	// the offsets that log recovery has read from a damaged segment.
	others, _ := segment.Boundaries(stored[index], size, broker.Format()) // an invalid index has no positions
	hasOwnEntries := !slices.Equal(own, others[:min(len(own), len(others))])

	maps.DeleteFunc(stored, func(suffix string, content []byte) bool {
		shrinks := len(content) < len(local[suffix]) // the broker would get SIGBUS in its mapping
		isSparse := suffix == index || suffix == bucket.TimeIndexSuffix
		return shrinks || (hasOwnEntries && isSparse)
	})
}

// writeThroughMount calls Options.WriteFile for a file of the sealed segment at a base offset. A new file
// gets the owner and the mode of the following segment.
func (tr *Transfers) writeThroughMount(ctx context.Context, p *Partition, start uint64, name string, content []byte) error {
	if tr.writeback.writeFile == nil {
		return errors.New("the volume is not mounted")
	}
	following := p.filesAfter(start, 1)
	if len(following) == 0 {
		return refuse(status.ReasonChanged)
	}

	fd, err := following[0].open(unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var like unix.Stat_t
	if err := unix.Fstat(fd, &like); err != nil {
		return linux.PathError("stat", p.Path(), err)
	}

	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	return tr.writeback.writeFile(ctx, join(p.Path(), name), content, &like)
}

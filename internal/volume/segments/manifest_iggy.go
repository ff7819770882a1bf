package segments

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/iggylog"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
)

// addIggyToVolumeManifest adds an Iggy partition to its volume's manifest, even if the partition is
// fenced or not tiered. A restore treats a partition that is not in the manifest as deleted.
func (p *Partition) addIggyToVolumeManifest(m *storefmt.VolumeManifest, at string, broker *layout.Broker) error {
	if _, why := broker.Classify(at); why == layout.NotPartition {
		return nil
	}
	dir, err := p.v.openDir(p.dir)
	if errors.Is(err, unix.ESTALE) { // the broker has just removed the directory
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	// Read purge.gen before the segments. With a new purge.gen and old segments, a restore would
	// bring the purged messages back. The opposite combination only makes the server purge again.
	var state storefmt.LogState
	state.Files, err = iggylog.PartitionFiles(dir)
	if err != nil {
		return err
	}
	p.v.mu.RLock()
	entries := slices.Clone(p.segments)
	p.v.mu.RUnlock()
	if len(entries) > 0 {
		state.Start = entries[0].start
		state.Active = entries[len(entries)-1].start
	}
	// The first segment may be damaged, or retention may have just removed it. A later timestamp is
	// better than 0, for which a restore ignores all uploads.
	for _, e := range entries {
		if rec, uploaded := e.file.Record(); uploaded {
			state.FirstTimestamp = rec.FirstTimestamp
		} else {
			state.FirstTimestamp, err = backing.IggyFirstTimestamp(dir, e.start)
			if err != nil {
				return err
			}
		}
		if state.FirstTimestamp != 0 {
			break
		}
	}
	m.Logs[at] = state
	return nil
}

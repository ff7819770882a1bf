package backup_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/recovery/backup"
)

// cleanedVolume is a volume whose logs are compacted, up to an offset.
type cleanedVolume struct {
	backup.Volume
	cleaned uint64
}

func (v *cleanedVolume) Logs() ([]backup.Log, error) {
	logs, err := v.Volume.Logs()
	for i := range logs {
		logs[i].Compacted, logs[i].Cleaned = true, v.cleaned
	}
	return logs, err
}

// Pieces stay when the cleaner removes their batches. Offsets that it has reached before the backup
// are left to the manifest, and so are the later ones until the manifest is stored.
func TestCleanedOffsetsAreLeftToTheManifest(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	volume := &cleanedVolume{Volume: n.Volume}
	w.restart(n, func(o *backup.Options) { o.Volume = volume })
	w.run(2)
	w.commit(10)
	p := n.part()
	p.Roll()
	p.Segments[0].Data, volume.cleaned = w.log[2], p.End
	w.run(2)
	w.wantStored(0, 2)
	p.Uploaded = volume.cleaned
	w.rounds(1)
	w.wantStored(3, 5)
}

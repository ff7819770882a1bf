package backup_test

import (
	"testing"

	"github.com/tierfs/tierfs/upload/backup"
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

// The cleaner of one replica replaces records that are in no store, and its backup cannot rescue them.
// Its upload of the cleaner's output must not keep the other replica from storing them.
func TestCleanedUploadAfterAnInterruption(t *testing.T) {
	for name, interrupt := range map[string]func(*world, *node, func(*backup.Options)){
		"restart": (*world).restart,
		"outage": func(w *world, n *node, _ func(*backup.Options)) {
			w.now = w.now.Add(interval)
			w.failedRound(n)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 2)
			n, other := w.nodes[0], w.nodes[1]
			volume := &cleanedVolume{Volume: w.keeper(n)}
			configure := func(o *backup.Options) { o.Volume = volume }
			w.restart(n, configure)
			w.keeper(other)
			w.rounds(10)
			w.commit(10)
			w.commit(10)
			p := n.part()
			p.Roll()
			p.Segments[0].Data = w.log[1]
			volume.cleaned = p.End
			p.Uploaded = p.End
			interrupt(w, n, configure)
			w.rounds(4)
			w.wantStored(0, 2, other)
			w.rounds(2)
			if got := w.index(n).Partitions[0].Uploaded; got != p.End {
				t.Errorf("the index still has the uploads only up to offset %d", got)
			}
		})
	}
}

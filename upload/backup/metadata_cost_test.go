package backup_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// A search for peers does not list the volumes whose known indexes keep changing, but it finds a new
// volume that has taken the name of one of them.
func TestCostOfDiscovery(t *testing.T) {
	const volumes, rounds = 10, 30
	w := newWorld(t, volumes)
	w.run(5)

	before := w.store.Count("list")
	w.run(rounds)
	if lists := w.store.Count("list") - before; lists != volumes {
		t.Errorf("%d LISTs for one search of each of %d volumes", lists, volumes)
	}

	for _, n := range w.nodes[1:] {
		n.ID.ID += "-replaced"
		w.restart(n, nil)
	}
	w.run(rounds + 5)
	copies := len(w.stored())
	w.run(5)
	if added := len(w.stored()) - copies; added != 5 {
		t.Errorf("5 batches were stored %d times", added)
	}
}

// The formats of the volume manifest and the tail index repeat all leader epochs in each version.
// docs/reference/sizing.md has the sizes of the full load.
func TestCostOfLeaderEpochs(t *testing.T) {
	replicas := scale(100, 3000)
	for _, epochs := range []int{1, 156} {
		random := rand.New(rand.NewPCG(1, 2))
		manifest := bucket.VolumeManifest{Logs: map[string]bucket.LogState{}}
		var index tail.Index
		for i := range replicas {
			p := tail.Partition{Name: fmt.Sprint("events-", i), TopicID: "t"}
			for epoch := range int32(epochs) { // 156 of them have about 50 GiB of records of 1 KiB
				p.Epochs = append(p.Epochs, kafka.Epoch{Epoch: epoch, Start: p.Watermark})
				p.Watermark += random.Uint64N(700_000)
			}
			index.Partitions = append(index.Partitions, p)
			manifest.Logs[p.Name] = bucket.LogState{Files: map[string][]byte{bucket.LeaderEpochFile: kafka.FormatEpochs(p.Epochs)}}
		}

		ofManifest, err := bucket.EncodeManifest(manifest)
		if err != nil {
			t.Fatal(err)
		}
		ofIndex, err := tail.Encode(&index)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%d replicas with %d epochs: the manifest has %d bytes, and the index %d", replicas, epochs, len(ofManifest), len(ofIndex))
		if len(ofManifest) > replicas*(20+8*epochs) || int64(len(ofIndex)) > index.EstimatedSize() {
			t.Error("an epoch takes more than 8 bytes in the manifest, or 4 in the index")
		}
	}
}

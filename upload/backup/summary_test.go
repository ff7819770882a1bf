package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// useSummaries makes all nodes store summaries, however small their indexes are.
func (w *world) useSummaries() {
	w.minSavings = math.MinInt64
	for _, n := range w.nodes {
		w.restart(n, nil)
	}
}

// indexReads returns the number of whole indexes that are read while a function runs.
func (w *world) indexReads(during func()) int64 {
	var reads atomic.Int64
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if _, isIndex := tail.ParseIndexKey(key); isIndex && op == "get" {
			reads.Add(1)
		}
		return nil
	})
	defer w.store.SetHook(nil)
	during()
	return reads.Load()
}

func (w *world) summaryKey(n *node) string {
	info, err := w.store.Head(w.Context(), n.Location().IndexKey())
	w.must(err)
	return n.Location().PackKey(tail.SummaryOf(info).Pack)
}

// A tenth of 100 volumes with 3,000 replicas each may take a tenth of 1 MiB, less the cluster state.
func TestDownloadsOfARound(t *testing.T) {
	keys := newWorld(t, 0).newKeys() // encrypted sections are larger
	d, err := backuptest.MeasureDownloads(t.Context(), backuptest.Cluster{Volumes: 10, Replicas: 300, Epochs: 80, Keys: keys})
	if err != nil || max(d.Ordinary, d.Search, d.NewTopic) > 896<<10/10 {
		t.Errorf("got %+v, %v", d, err)
	}
}

func TestSummariesReplaceTheIndexes(t *testing.T) {
	w := newWorld(t, 3)
	w.useSummaries()
	w.rounds(2)
	w.run(3)
	reads := w.indexReads(func() {
		for i := range 8 {
			w.epoch++
			w.nodes[1].Create(fmt.Sprint("alone-", i), "t2", 0)
			w.run(1)
		}
		w.restart(w.nodes[0], nil) // it reads its own index
		w.run(2)
	})
	w.wantStored(0, len(w.log))
	if entries := w.nodes[0].PeerEntries(); reads != 1 || entries != 4 {
		t.Errorf("%d indexes were read, and %d entries are in memory", reads, entries)
	}
	first := w.summaryKey(w.nodes[0])
	w.run(int(backup.GracePeriod/interval) + 1)
	if _, exists := w.store.Bytes(first); exists {
		t.Error("an old summary is not deleted")
	}
}

// A new topic costs neither the peers' indexes nor their lists of fingerprints, of two bytes per replica.
func TestDownloadsForANewTopic(t *testing.T) {
	const peers, replicas = 3, 1500
	d, err := backuptest.MeasureDownloads(t.Context(), backuptest.Cluster{Volumes: peers + 1, Replicas: replicas, Epochs: 80})
	if err != nil || d.NewTopic-d.Ordinary > peers*replicas {
		t.Errorf("got %+v, %v", d, err)
	}
}

// A reader finds the common replicas however many changes of a peer it has missed.
func TestMissedSummaries(t *testing.T) {
	w := newWorld(t, 2)
	w.useSummaries()
	reader, writer := w.nodes[0], w.nodes[1]
	for missed := range 6 {
		common := fmt.Sprint("common-", missed)
		reader.Create(common, "t2", 0)
		w.run(4)
		writer.Create(common, "t2", 0)
		for i := range missed + 1 {
			writer.Create(fmt.Sprint("alone", missed, "-", i), "t3", 0)
			w.must(writer.Round(t.Context()))
		}
		if reads := w.indexReads(func() { w.must(reader.Round(t.Context())) }); reads > 0 {
			t.Errorf("%d indexes were read after %d missed summaries", reads, missed)
		}
		w.must(reader.ComparePeers(t.Context()))
	}
}

// The peers do not know of a new replica, so their summaries lack its partition.
func TestNewReplicaUploadsNothingTwice(t *testing.T) {
	w := newWorld(t, 2)
	w.useSummaries()
	for _, n := range w.nodes {
		n.Create("other-0", "t2", 0)
	}
	late := w.nodes[1]
	delete(late.Partitions, name)
	w.run(5)
	late.Partitions[name] = w.nodes[0].part()
	w.rounds(5)
	w.wantStored(0, 5)
}

func TestUnusableSummary(t *testing.T) {
	for what, damage := range map[string]func(w *world, key string){
		"missing": func(w *world, key string) { w.must(w.store.Delete(w.Context(), key)) },
		"corrupt": func(w *world, key string) {
			w.store.Corrupt(key, func(b []byte) []byte { return make([]byte, len(b)) })
		},
		"truncated": func(w *world, key string) { w.store.Corrupt(key, func(b []byte) []byte { return b[:20] }) },
	} {
		w := newWorld(t, 2)
		w.useSummaries()
		w.run(4)
		damage(w, w.summaryKey(w.nodes[1]))
		if reads := w.indexReads(func() { w.must(w.nodes[0].Round(t.Context())) }); reads != 1 {
			t.Errorf("%s: %d indexes were read", what, reads)
		}
		w.must(w.nodes[0].ComparePeers(t.Context()))
	}
}

func TestSummaryIsEncrypted(t *testing.T) {
	w := newWorld(t, 2)
	w.useSummaries()
	keys := w.newKeys()
	for _, n := range w.nodes {
		w.restartWith(n, keys)
	}
	w.run(3)
	reads := w.indexReads(func() { w.run(1) })
	if b, _ := w.store.Bytes(w.summaryKey(w.nodes[0])); reads > 0 || bytes.Contains(b, []byte(w.nodes[0].ID.ID)) {
		t.Errorf("%d indexes were read; the summary is %q", reads, b)
	}
}

//go:build nightly

package compat

import (
	"fmt"
	"math"
	"os"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/kafkabatch"
	"github.com/tierfs/tierfs/internal/format/bucket"
	"github.com/tierfs/tierfs/internal/format/tail"
	"github.com/tierfs/tierfs/internal/recovery/backup"
	"github.com/tierfs/tierfs/internal/recovery/backup/backuptest"
	"github.com/tierfs/tierfs/objstore/dirstore"
)

// A mount of 0.4.0 and a volume with index summaries rely on each other's pieces. That volume's backup
// runs in this process, because a daemon stores summaries only in a large cluster.
func TestOldBinaryBesideIndexSummaries(t *testing.T) {
	release := fixture.BinaryOfCommit(t, release040)
	t.Parallel()
	store := fixture.FSStore(t)
	old := fixture.NamedPlain(t, store, "old", "c", 1, "[backup]\nenabled = true\ninterval = \"2 s\"\n"+fixture.PromptManifests)
	old.Daemon.SetBinary(release)
	old.Must(os.Mkdir(old.Path("t-0"), 0o755))
	old.Write("t-0/partition.metadata", []byte("version: 0\ntopic_id: "+fixture.SourceTopicID))
	old.Write("t-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))

	raw, err := dirstore.Open(store.Root)
	old.Must(err)
	defer raw.Close()
	v := backuptest.NewVolume("new")
	v.ID.Prefix, v.ID.Cluster = "tierfs", "c"
	p := v.Create("t-0", fixture.SourceTopicID, 0)
	b := backup.New(backup.Options{Volume: v, Store: bucket.Plain(raw), Interval: time.Minute, MinSavings: math.MinInt64})
	produce := func() {
		p.Append(kafkabatch.Encode(p.End, time.Now(), [][]byte{make([]byte, 1000)}))
		p.Watermark = p.End
	}
	for range 2 {
		produce()
		old.Write("t-0"+fixture.BaseName(0)+".log", p.Active().Data)
		old.Write("replication-offset-checkpoint", fmt.Appendf(nil, "0\n1\nt 0 %d\n", p.End))
		old.Mount()
		old.Must(store.AwaitRecords(old.Ctx, "c", "t", map[int32]int64{0: int64(p.End)}))
		old.Stop()
		for range 42 { // enough for a merge
			produce()
			old.Must(b.Round(old.Ctx))
		}
	}

	info, err := raw.Head(old.Ctx, v.Location().IndexKey())
	old.Must(err)
	x, err := v.Location().ReadIndex(old.Ctx, bucket.Plain(raw), 0)
	old.Must(err)
	if tail.SummaryOf(info) == nil || len(x.Partitions[0].Replaced) == 0 || x.Partitions[0].Pieces[0].From != 1 {
		t.Errorf("the new index has the metadata %v, and %+v", info.Metadata, x.Partitions)
	}
	packs, err := store.Objects("/old/.tierfs/pack-", "")
	old.Must(err)
	for key, size := range packs {
		if size > 2000 {
			t.Errorf("0.4.0 has uploaded the other volume's records again: %s has %d bytes", key, size)
		}
	}
	if got := countRecords(old, "t"); got != int(p.End) || len(packs) != 2 {
		t.Errorf("0.4.0 has stored %d packs, and prints %d of %d records", len(packs), got, p.End)
	}
}

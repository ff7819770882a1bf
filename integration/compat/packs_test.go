//go:build nightly

package compat

import (
	"fmt"
	"os"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// This version and 0.4.0 take turns with one volume. Each continues the other's tail without uploading
// it again, and 0.4.0 reads a tail that one round has split into several packs.
func TestOldBinaryContinuesParallelPacks(t *testing.T) {
	release := fixture.BinaryOfCommit(t, release040)
	t.Parallel()
	store := fixture.FSStore(t)
	p := fixture.NamedPlain(t, store, "v", "c", 1, "[backup]\nenabled = true\ninterval = \"2 s\"\n"+fixture.PromptManifests)
	p.Must(os.Mkdir(p.Path("t-0"), 0o755))
	p.Write("t-0/partition.metadata", []byte("version: 0\ntopic_id: "+fixture.SourceTopicID))
	p.Write("t-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
	var log []byte
	var end uint64
	for _, binary := range []string{fixture.Binary, release, fixture.Binary} {
		more, _, next := segmenttest.Kafka(end, 500, 5, 2000)
		log, end = append(log, more...), next
		p.Write("t-0"+fixture.BaseName(0)+".log", log)
		p.Write("replication-offset-checkpoint", fmt.Appendf(nil, "0\n1\nt 0 %d\n", end))
		p.Daemon.SetBinary(binary)
		p.Mount()
		p.Must(store.AwaitRecords(p.Ctx, "c", "t", map[int32]int64{0: int64(end)}))
		p.Stop()

		packs, err := store.Objects("/pack-", "")
		p.Must(err)
		var stored int64
		for _, size := range packs {
			stored += size
		}
		if len(packs) < 4 || stored > int64(len(log))+1000 {
			t.Errorf("%d packs have %d bytes for a log of %d bytes", len(packs), stored, len(log))
		}
		p.Daemon.SetBinary(release)
		if got := countRecords(p, "t"); got != int(end) {
			t.Errorf("0.4.0 prints %d of %d records", got, end)
		}
	}
	p.Logs["t-0"+fixture.BaseName(0)+".log"] = log
	clone := fixture.NamedPlain(t, store, "clone", "c", 2, "")
	clone.Daemon.SetBinary(release)
	(&fixture.Encoded{Plain: clone}).Empty()
	_, err := clone.Daemon.Do(clone.Ctx, "restore", "--config", clone.Daemon.Config(), "--volume", "v", "--as", "clone", clone.BackingDir)
	clone.Must(err)
	clone.Mount()
	clone.Logs = p.Logs
	clone.VerifyAll()
}

//go:build ci

package tiering

import (
	"bytes"
	"encoding/hex"
	"os"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// A mount rehydrates a large segment in blocks of 2 MiB, which it requests only when it reads ahead.
func TestRehydrateReadsAhead(t *testing.T) {
	t.Parallel()
	const batches, blocks = 39, 20
	var log []byte
	for offset := range uint64(batches) {
		value := hex.AppendEncode(nil, segmenttest.Payload(offset, 512<<10))
		log = append(log, segmenttest.KafkaBatch(offset, segmenttest.Epoch, [][]byte{value})...)
	}
	for _, c := range []fixture.Encoding{{}, {Compress: true, Identity: fixture.NewIdentity(t).File}} {
		e := fixture.NewEncoded(t, fixture.FSStore(t), "v", 1)
		stem := e.Dir + fixture.BaseName(0)
		e.Write(stem+".log", log)
		e.Logs[stem+".log"] = log
		e.Must(os.Truncate(e.Path(stem+".index"), 0))
		e.Write(e.Dir+fixture.BaseName(batches)+".log", nil)
		e.Configure(c)
		e.Mount()
		e.Tierfs("evict", "--all", e.BackingDir)
		e.StoredAs(stem+".log", c)
		e.PassesDeepCheck()
		before := e.Metric("tierfs_store_requests_total", "op", "get")
		e.Tierfs("rehydrate", e.BackingDir)
		if gets := e.Metric("tierfs_store_requests_total", "op", "get") - before; gets < blocks {
			t.Errorf("%+v: %v GETs, want %d", c, gets, blocks)
		}
		if !bytes.Equal(e.Read(stem+".log"), log) {
			t.Errorf("%+v: the segment has changed", c)
		}
		e.Stop()
	}
}

//go:build nightly

package iggyserver

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// TestRealMessages checks that the simulator accepts the batches, checksums and messages that the
// real server wrote.
func TestRealMessages(t *testing.T) {
	for name, size := range map[string]int{"topic0-00000000000000008250": 300, "topic1-00000000000000002000": 1000, "topic2-00000000000000000000": 37} {
		file, err := os.Open(filepath.Join("../../../internal/broker/segment/testdata/iggy", name+".log.gz"))
		if err != nil {
			t.Fatal(err)
		}
		unzipped, err := gzip.NewReader(file)
		if err != nil {
			t.Fatal(err)
		}
		log, err := io.ReadAll(unzipped)
		if err != nil {
			t.Fatal(err)
		}
		_ = file.Close()
		if covered, _, count, err := verify(log, 0, 0, size); err != nil || covered != int64(len(log)) || count == 0 {
			t.Errorf("%s: %d messages in %d of %d bytes, %v", name, count, covered, len(log), err)
		}
	}
}

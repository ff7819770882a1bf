//go:build nightly

package iggy

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// TestPlainDirectory checks that none of the server's operations loses data on a directory
// without tierfs.
func TestPlainDirectory(t *testing.T) {
	for _, persisted := range []bool{false, true} {
		w := newWorld(t, iggyserver.Config{Persisted: persisted})
		w.serve()
		w.runLifecycle(func() {})
		w.stop()
	}
}

// TestServerHandlesDamagedFiles checks how the server handles missing and damaged files.
func TestServerHandlesDamagedFiles(t *testing.T) {
	for what, tc := range map[string]struct {
		damage func(log, index string) error
		says   string // why it does not start; empty: it does
		left   uint64 // the first offset that is left
	}{
		"a log is gone":    {func(log, _ string) error { return os.Remove(log) }, "", 1000},
		"an index is gone": {func(_, index string) error { return os.Remove(index) }, "sparse index", 0},
		"a torn index":     {func(_, index string) error { return os.Truncate(index, 10) }, "", 0},
		"the first header that it reads is damaged": {func(log, index string) error { return zero(log, index) }, "divergence", 0},
	} {
		t.Run(what, func(t *testing.T) {
			w := newWorld(t, iggyserver.Config{})
			w.serve()
			w.do(iggyserver.Request{Do: "create", Topic: 1})
			w.send(1, 3000)
			w.stop()
			dir := filepath.Join(w.config.Dir, "streams/0/topics/1/partitions/0")
			first := filepath.Join(dir, segment.FormatBaseOffset(0))
			if err := tc.damage(first+".log", first+".index"); err != nil {
				t.Fatal(err)
			}
			err := w.tryServe()
			if tc.says != "" {
				if err == nil || !strings.Contains(err.Error(), tc.says) {
					t.Errorf("it says %v", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			w.wantAll(1, tc.left, 3000)
			w.stop()
		})
	}
}

// zero overwrites the batch header that the last index entry names.
func zero(path, indexPath string) error {
	index, err := os.ReadFile(indexPath)
	if err != nil {
		return err
	}
	_, pos := iggyserver.IndexEntryAt(index, len(index)/iggyserver.IndexEntrySize-1)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(bytes.Repeat([]byte{0}, iggyserver.BatchHeaderSize), pos)
	return err
}

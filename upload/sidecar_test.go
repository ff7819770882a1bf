//go:build system

package upload

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// storedSidecars returns the sidecar files of the partition's only uploaded segment, as the store has them.
func (w *world) storedSidecars(partition string) map[string][]byte {
	w.t.Helper()
	for _, key := range w.store.Keys() {
		if strings.Contains(key, "/"+partition+"/") && strings.HasSuffix(key, bucket.SidecarSuffix) {
			b, _ := w.store.Bytes(key)
			files, err := remote.ParseSidecar(b)
			w.do(err)
			return files
		}
	}
	return nil
}

// All of Kafka's sidecar files, including empty ones, can be read back from the store, and together
// cost one PUT.
func TestRequestsOfAnUpload(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		want := map[string]string{".timeindex": "times", ".txnindex": "", ".snapshot": "producers"}
		for suffix, content := range want {
			w.write("a-0/00000000000000000000"+suffix, []byte(content))
		}
		var puts []string
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, "/a-0/") {
				puts = append(puts, key)
			}
			return nil
		})
		w.open()
		w.after(time.Second)
		w.want("a-0", "ul")
		if len(puts) != 2 {
			t.Errorf("an upload put %v", puts)
		}
		got := w.storedSidecars("a-0")
		for suffix, content := range want {
			if b, there := got[suffix]; !there || !bytes.Equal(b, []byte(content)) {
				t.Errorf("%s is %q, %v", suffix, b, there)
			}
		}
		if len(got) != len(want)+1 || len(got[bucket.IndexSuffix]) == 0 {
			t.Errorf("the store has %v", got)
		}
	})
}

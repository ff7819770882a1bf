//go:build system

package upload

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume"
)

// A PUT fails if the broker changes the bytes under it. That is no fault of the store.
func TestChangeDuringUploadIsNoFailure(t *testing.T) {
	const log, timeIndex = "00000000000000000000.log", "00000000000000000000.timeindex"
	overwrite := func(f *openFile) { f.write(100, []byte("other bytes")) }
	truncate := func(f *openFile) {
		done, err := f.file.Mutate(f.w.t.Context(), volume.Mutation{Kind: volume.Truncate, Size: segmentSize / 2})
		f.w.do(err)
		defer done()
		f.w.do(unix.Ftruncate(f.fd, segmentSize/2))
	}
	for name, c := range map[string]struct {
		file   string
		change func(*openFile)
	}{
		"write": {log, overwrite}, "truncation": {log, truncate}, "write to an index file": {timeIndex, overwrite},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 1)
				w.write(filepath.Join("a-0", timeIndex), make([]byte, 120))
				w.checkpoint(everything) // the changed segment is damaged, and Kafka must not repair it any more
				release := make(chan struct{})
				w.store.SetHook(func(_ context.Context, op, key string) error {
					if op == "put" && strings.Contains(key, "/a-0/") {
						<-release
					}
					return nil
				})
				w.open()
				w.after(time.Second)

				f := w.edit("a-0", c.file)
				c.change(f)
				f.sync()
				f.close()
				close(release)
				w.after(time.Minute)

				w.want("a-0", "ul")
				if logged := w.logs.String(); strings.Contains(logged, "upload failed") {
					t.Errorf("the log has:\n%s", logged)
				}
			})
		})
	}
}

package manifest

import (
	"errors"
	"os"
	"testing"
	"testing/fstest"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

func TestOmitChangedRevisions(t *testing.T) {
	const name = "created.revision"
	dir := t.TempDir()
	root, err := os.Open(dir)
	now := fstest.MapFS{"same/" + name: {Data: []byte{1}}, "recreated/" + name: {Data: []byte{2}}}
	if err := errors.Join(err, os.CopyFS(dir, now)); err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	m := &bucket.VolumeManifest{Unknown: map[string]bucket.UnknownFiles{}}
	for _, partition := range []string{"same", "recreated", "deleted"} {
		m.Unknown[partition] = bucket.UnknownFiles{name: {Content: []byte{1}}}
	}
	New(Options{Disk: &disk.Disk{Root: int(root.Fd())}}).omitChangedRevisions(m)
	for partition, files := range m.Unknown {
		if kept := files[name].Omitted == ""; kept != (partition == "same") {
			t.Errorf("%s: %+v", partition, files)
		}
	}
}

package replicatest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// LogDir is the backing directory of a broker. Tests that run a volume's background work use it
// without a [Broker].
type LogDir struct {
	Dir  string
	Root int // descriptor of Dir

	t testing.TB
}

// NewLogDir creates an empty directory with the given name, which stays open until the test ends.
func NewLogDir(t testing.TB, name string) *LogDir {
	t.Helper()
	d := &LogDir{Dir: filepath.Join(t.TempDir(), name), t: t}
	d.do(os.Mkdir(d.Dir, 0o755))

	var err error
	d.Root, err = unix.Open(d.Dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	d.do(err)
	t.Cleanup(func() { _ = unix.Close(d.Root) })
	return d
}

// Format writes meta.properties, as kafka-storage.sh does. The directory's name is its id.
func (d *LogDir) Format(cluster string, node int) {
	d.t.Helper()
	meta := fmt.Appendf(nil, "version=1\ncluster.id=%s\nnode.id=%d\ndirectory.id=%s\n", cluster, node, filepath.Base(d.Dir))
	d.WriteFile(bucket.MetaFile, meta)
}

// WriteFile writes a backing file directly, and creates its directory if necessary.
func (d *LogDir) WriteFile(name string, content []byte) {
	d.t.Helper()
	path := filepath.Join(d.Dir, name)
	d.do(os.MkdirAll(filepath.Dir(path), 0o755))
	d.do(os.WriteFile(path, content, 0o644))
}

// In calls use with the directory at a relative path.
func (d *LogDir) In(path string, use func(volume.Dir)) {
	d.t.Helper()
	dir, err := OpenDir(d.Root, path)
	d.do(err)
	defer unix.Close(dir.FD)
	use(dir)
}

// OpenDir opens a directory below root for calls of a volume. The caller closes its descriptor.
func OpenDir(root int, path string) (volume.Dir, error) {
	fd, err := unix.Openat(root, path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return volume.Dir{}, err
	}
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		_ = unix.Close(fd)
		return volume.Dir{}, err
	}
	return volume.Dir{FD: fd, Handle: h}, nil
}

func (d *LogDir) do(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

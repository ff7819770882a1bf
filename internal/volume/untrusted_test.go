//go:build system

package volume

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// These tests put into the backing directory what the broker's user could put there.

const brokerUser = 1234

// changeAll closes the volume, changes each file as a recursive command would, and opens and restricts
// the volume as a mount does.
func (w *world) changeAll(change func(path string, mode fs.FileMode) error) {
	w.t.Helper()
	w.close()
	w.do(filepath.Walk(w.path, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return change(path, info.Mode())
	}))
	w.open()
	w.do(w.v.Disk.RestrictAccess())
}

func chownToBroker(path string, _ fs.FileMode) error { return os.Lchown(path, brokerUser, brokerUser) }

// makePrivate turns a file or directory into one that only root can use.
func (w *world) makePrivate(name string) {
	w.t.Helper()
	w.do(os.Chown(filepath.Join(w.path, name), 0, 0))
	w.do(os.Chmod(filepath.Join(w.path, name), 0o700))
}

// linkOutside replaces name with a symlink to a new directory that has a file at the path inside.
func (w *world) linkOutside(name, inside string) {
	w.t.Helper()
	outside := w.t.TempDir()
	w.do(os.MkdirAll(filepath.Dir(filepath.Join(outside, inside)), 0o755))
	w.do(os.WriteFile(filepath.Join(outside, inside), []byte("private"), 0o644))
	w.do(os.RemoveAll(filepath.Join(w.path, name)))
	w.do(os.Symlink(outside, filepath.Join(w.path, name)))
}

func TestLinkedMetadataLogIsNotCopied(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.linkOutside("__cluster_metadata-0", "quorum-state")
		files, err := disk.ReadSmallFiles(w.root, w.v.Table.Broker().RootFiles())
		if err != nil || files["__cluster_metadata-0/quorum-state"] != nil || files["meta.properties"] == nil {
			t.Errorf("got %q, %v", files, err)
		}
	})
}

func TestLinkedIggyOffsetsAreNotCopied(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 1)
		becomeIggy(w)
		w.linkOutside(iggyPartition+"/offsets", "consumers/1")
		if files, err := iggy.PartitionFiles(w.dir(iggyPartition).FD); err != nil || len(files) > 0 {
			t.Errorf("got %q, %v", files, err)
		}
	})
}

func TestFIFOAsStartFile(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 3)
		withCache(w)
		remoteInTransaction(w)
		w.reopen()
		path := filepath.Join(w.path, "t-0", w.startFiles()[0])
		w.do(os.Remove(path))
		w.do(unix.Mkfifo(path, 0o644))
		w.do(w.readsAtStartup())
	})
}

func TestPrivateFilesAreNotUploaded(t *testing.T) {
	for _, suffix := range []string{".log", ".index"} {
		runInBubble(t, suffix, func(t *testing.T) {
			w := newWorld(t, 3)
			w.changeAll(chownToBroker)
			w.makePrivate("t-0/" + segment.FormatBaseOffset(0) + suffix)
			if err := w.upload("t-0", 0); !errors.Is(err, unix.EACCES) || len(w.logObjects()) > 0 {
				t.Errorf("got %v, and the objects %v", err, w.logObjects())
			}
		})
	}
}

func TestPrivateFilesAreNotCopied(t *testing.T) {
	for private, file := range map[string]string{
		"meta.properties":      "meta.properties",
		"__cluster_metadata-0": "__cluster_metadata-0/quorum-state",
	} {
		runInBubble(t, private, func(t *testing.T) {
			w := newWorld(t, 1)
			w.mkdir("__cluster_metadata-0")
			w.write("__cluster_metadata-0/quorum-state", []byte("{}"))
			w.changeAll(chownToBroker)
			w.makePrivate(private)
			if content, err := disk.ReadSmallFile(w.root, file); !errors.Is(err, unix.EACCES) {
				t.Errorf("got %q, %v", content, err)
			}
		})
	}
}

func TestPrivateIggyFilesAreNotCopied(t *testing.T) {
	for _, private := range []string{"metadata", "metadata/journal.wal", iggyPartition + "/00000000000000000007.anchor"} {
		runInBubble(t, private, func(t *testing.T) {
			w := newWorld(t, 1)
			becomeIggy(w)
			w.write("metadata/journal.wal", nil)
			w.write(iggyPartition+"/00000000000000000007.anchor", nil)
			w.changeAll(chownToBroker)
			w.makePrivate(private)

			_, metadataErr := backing.IggyMetadata(w.root)
			_, partitionErr := iggy.PartitionFiles(w.dir(iggyPartition).FD)
			if err := errors.Join(metadataErr, partitionErr); !errors.Is(err, unix.EACCES) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// A volume keeps working after its owner or group was changed while it was not mounted, also if only
// the broker may read its files. The state belongs to root again.
func TestChangedOwnerStillWorks(t *testing.T) {
	for how, change := range map[string]func(string, fs.FileMode) error{
		"chown -R": func(path string, mode fs.FileMode) error {
			return errors.Join(os.Chown(path, 2345, 2345), os.Chmod(path, mode&0o700))
		},
		"fsGroup": func(path string, mode fs.FileMode) error {
			if mode.IsDir() {
				mode |= fs.ModeSetgid | 0o110
			}
			return errors.Join(os.Chown(path, -1, 2345), os.Chmod(path, mode&^0o007|0o660))
		},
	} {
		runInBubble(t, how, func(t *testing.T) {
			w := newWorld(t, 3)
			w.changeAll(chownToBroker)
			w.remote(w.starts[0])
			w.changeAll(change)

			w.remote(w.starts[1])
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
			_, err := disk.ReadSmallFile(w.root, "meta.properties")
			w.do(err)
			for _, name := range []string{".tierfs", ".tierfs/root"} {
				var st unix.Stat_t
				w.do(unix.Stat(filepath.Join(w.path, name), &st))
				if st.Uid != 0 || st.Mode&0o077 != 0 {
					t.Errorf("%s belongs to user %d, and has the mode %o", name, st.Uid, st.Mode)
				}
			}
		})
	}
}

// A program with a strict umask writes through a group or an ACL, and has no checkpoint that names it.
func TestPrivateFilesOfGenericLayout(t *testing.T) {
	const program = brokerUser + 1
	for how, c := range map[string]struct {
		layout layout.Kind
		user   int
		want   error
	}{
		"the program's file":    {layout.Generic, program, nil},
		"root's file":           {layout.Generic, 0, unix.EACCES},
		"a third user of Kafka": {layout.Kafka, program, unix.EACCES},
	} {
		runInBubble(t, how, func(t *testing.T) {
			w := newWorld(t, 3)
			w.tune = func(o *Options) { o.Layout = c.layout }
			w.changeAll(chownToBroker)
			w.makePrivate("t-0/" + name(0))
			w.do(os.Chown(filepath.Join(w.path, "t-0", name(0)), c.user, c.user))

			fd, err := unix.Openat(w.root, "t-0/"+name(0), unix.O_RDONLY|unix.O_CLOEXEC, 0)
			w.do(err)
			defer unix.Close(fd)
			err = w.v.Table.Partitions()[0].CheckReadable(fd, name(0))
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

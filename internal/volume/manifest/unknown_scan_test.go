package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

const (
	base      = "00000000000000000005"
	partition = "streams/0/topics/1/partitions/2"
)

type directory struct {
	t       *testing.T
	root    *os.File
	broker  *layout.Broker
	scanner UnknownScanner
}

func newDirectory(t *testing.T, kind layout.Kind) *directory {
	d := &directory{t: t}
	var err error
	d.broker, err = layout.Find(kind, 0)
	d.must(err)
	d.root, err = os.Open(t.TempDir())
	d.must(err)
	t.Cleanup(func() { d.root.Close() })
	return d
}

func (d *directory) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// write creates a file in the directory at for each word of names.
func (d *directory) write(at, names, content string) {
	for name := range strings.FieldsSeq(names) {
		name = path.Join(d.root.Name(), at, name)
		d.must(os.MkdirAll(path.Dir(name), 0o755))
		d.must(os.WriteFile(name, []byte(content), 0o600))
	}
}

// scan maps PARTITION:NAME to a file's content, or to the reason for its omission.
func (d *directory) scan() map[string]string {
	got := map[string]string{}
	for partition, files := range d.scanner.Scan(int(d.root.Fd()), d.broker) {
		for name, f := range files {
			got[partition+":"+name] = cmp.Or(f.Omitted, string(f.Content))
			if f.Omitted == "" && (f.Mode != 0o600 || !ValidUnknown(d.broker, partition, name)) {
				d.t.Errorf("%s in %s is invalid, or has the wrong mode %o", name, partition, f.Mode)
			}
		}
	}
	return got
}

func (d *directory) want(want map[string]string) {
	d.t.Helper()
	if got := d.scan(); !maps.Equal(got, want) {
		d.t.Errorf("got %q, want %q", got, want)
	}
}

func TestIggy(t *testing.T) {
	for _, at := range []string{partition, strings.TrimPrefix(partition, "streams/")} {
		d := newDirectory(t, layout.Iggy)
		d.write(".", "runtime/x logs/x metadata/journal.wal storage-format.tmp .tierfs/volume lost+found/x", "known")
		d.write("partition-initialization/7", "created.revision", "known")
		d.write(at, "materialization.missing superblock.a prepares-1/x .install-backup/x offsets/groups/1 .tierfs-partition", "known")
		for _, suffix := range []string{".log", ".index", ".anchor", ".remote", ".index.staging"} {
			d.write(at, base+suffix, "known")
		}
		d.write(".", "storage-format metadata/new/x", "a")
		d.write(at, "created.revision offsets/new/1 ../x "+base+".new", "b")
		d.write(at+".replaced.0", base+".log", "")
		d.want(map[string]string{
			".:storage-format": "a", ".:metadata/new/x": "a", ".:" + path.Dir(at) + "/x": "b",
			at + ":created.revision": "b", at + ":offsets/new/1": "b", at + ":" + base + ".new": "b",
			".:" + at + ".replaced.0/*": "segments outside a log",
		})
	}
}

func TestKafka(t *testing.T) {
	d := newDirectory(t, layout.Kafka)
	d.write(".", "meta.properties .lock .kafka_cleanshutdown bootstrap.checkpoint cleaner-offset-checkpoint", "known")
	d.write(".", "__cluster_metadata-0/quorum-state t-0.abc-delete/x remote-log-index-cache/x", "known")
	d.write("t-0", "partition.metadata leader-epoch-checkpoint", "known")
	for _, suffix := range []string{".log", ".timeindex", ".snapshot", ".txnindex", ".log.deleted", ".log.swap", ".uploaded"} {
		d.write("t-0", base+suffix, "known")
	}
	d.write(".", "format-2 t-0/new __consumer_offsets-1/new", "")
	d.want(map[string]string{".:format-2": "may contain secrets", "t-0:new": "", "__consumer_offsets-1:new": ""})
}

func TestOmitted(t *testing.T) {
	d := newDirectory(t, layout.Iggy)
	d.write(".", "large \xff", strings.Repeat("x", maxFile+1))
	d.must(os.Symlink(".", path.Join(d.root.Name(), "link")))
	d.must(unix.Mkfifo(path.Join(d.root.Name(), "pipe"), 0o600))
	d.want(map[string]string{
		".:large": "larger than 64 KiB", ".:\xff": "the name is not UTF-8", ".:link": "not a regular file", ".:pipe": "not a regular file",
	})
}

// A large foreign tree neither inflates the manifest nor displaces the server's files.
func TestLimits(t *testing.T) {
	d := newDirectory(t, layout.Iggy)
	for i := range 400 {
		d.write(".", fmt.Sprintf("a/%0200d %s/a/%0200d", i, partition, i), strings.Repeat("x", 16<<10))
	}
	d.write(".", "storage-format "+partition+"/created.revision", "kept")
	got, size := d.scan(), 0
	for name, content := range got {
		size += len(name) + len(content)
	}
	if size > maxInRoot+maxInPartitions || got[".:a/*"] == "" || got[partition+":a/*"] == "" {
		t.Errorf("the result has %d bytes, or does not name the omitted files", size)
	}
	if got[".:storage-format"] != "kept" || got[partition+":created.revision"] != "kept" {
		t.Error("the server's files are missing")
	}
}

func TestChangesAfterScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDirectory(t, layout.Kafka)
		d.write("t-0", "a", "1")
		d.scan()
		if n := len(*d.scanner.listings.Load()); n != 0 {
			t.Errorf("%d listings are cached before their directories have settled", n)
		}
		time.Sleep(200 * 365 * 24 * time.Hour) // from the bubble's epoch to after the files' times
		d.scan()
		d.write("t-0", "a", "2")
		d.want(map[string]string{"t-0:a": "2"})
		listings := *d.scanner.listings.Load()
		for cached := range listings {
			listings[cached] = nil
		}
		d.want(nil) // an unchanged directory is not listed again
		earlier := map[dirVersion][]entry{}
		for cached := range listings {
			cached.version = linux.FileVersion{}
			earlier[cached] = nil
		}
		d.scanner.listings.Store(&earlier)
		d.want(map[string]string{"t-0:a": "2"})
	})
}

func TestInvalidNames(t *testing.T) {
	d := newDirectory(t, layout.Iggy)
	for _, name := range []string{"", ".", "..", "../x", "/x", "a/../x", "a/", ".tierfs/volume", ".ssh/authorized_keys", partition + "/x", base + ".log"} {
		if ValidUnknown(d.broker, UnknownRoot, name) {
			t.Errorf("a restore would write %q", name)
		}
	}
}

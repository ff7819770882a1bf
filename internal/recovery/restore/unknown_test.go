//go:build system

package restore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

type unknownByPartition = map[string]bucket.UnknownFiles

// setUnknown adds unknown files to the volume's stored manifest.
func setUnknown(t *testing.T, b *catalogtest.Bucket, files unknownByPartition) {
	t.Helper()
	editManifest(t, b, func(m *bucket.VolumeManifest) { m.Unknown = files })
}

func editManifest(t *testing.T, b *catalogtest.Bucket, edit func(*bucket.VolumeManifest)) {
	t.Helper()
	key := bucket.VolumeManifestKey(catalogtest.Prefix, catalogtest.Volume)
	info, errHead := b.Head(t.Context(), key)
	m, errRead := bucket.ReadManifest[bucket.VolumeManifest](t.Context(), bucket.Plain(b), info)
	edit(&m)
	encoded, err := bucket.EncodeManifest(m)
	if err := errors.Join(errHead, errRead, err); err != nil {
		t.Fatal(err)
	}
	b.Object(key, encoded, nil)
}

func privateFile(content string) bucket.UnknownFile {
	return bucket.UnknownFile{Content: []byte(content), Mode: 0o4700}
}

func (n *node) describeWithUnknown(content string) {
	n.describe(false)
	f := privateFile(content)
	setUnknown(n.t, n.Bucket, unknownByPartition{
		".":           {"storage-format": f, "streams/0/new": f, "metadata/new/x": f},
		iggyPartition: {"created.revision": f, "offsets/new/1": f},
	})
}

func wantUnknown(t *testing.T, dir, want string) {
	t.Helper()
	for _, name := range []string{"storage-format", "streams/0/new", "metadata/new/x", iggyPartition + "/created.revision", iggyPartition + "/offsets/new/1"} {
		if got := content(t, dir, name); got != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

// wantOmitted checks that a file is missing, and that the result names it.
func wantOmitted(t *testing.T, r Result, dir, partition, name string) {
	t.Helper()
	_, err := os.Lstat(filepath.Join(dir, partition, name))
	if !os.IsNotExist(err) || !strings.Contains(strings.Join(r.Notes, "\n"), `"`+name+`" (`) {
		t.Errorf("%s: %v, with the notes %q", name, err, r.Notes)
	}
}

func TestUnknownFilesOfIggy(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	n.create(iggyOther)
	n.upload(iggyOther, 1)
	n.upload(iggyPartition, 1)
	n.describeWithUnknown("first")
	o := n.options(t, dir)
	crashAt(t, o, "root:unknown:done")
	mustRun(t, o)
	wantUnknown(t, dir, "first")

	// The file in streams/0 must not make --older replace the partition that it keeps.
	n.create(iggyPartition)
	n.upload(iggyPartition, 2)
	n.describeWithUnknown("second")
	o.Older = true
	if got := mustRun(t, o); !strings.Contains(strings.Join(got.Notes, "\n"), `"storage-format" is replaced`) {
		t.Errorf("the notes are %q", got.Notes)
	}
	wantUnknown(t, dir, "second")
	n.wantAll(t, dir)

	// The directory's own files match its newer metadata.
	n.revision--
	n.upload(iggyPartition, 1)
	n.describeWithUnknown("outdated")
	mustRun(t, o)
	wantUnknown(t, dir, "second")

	// An earlier version of tierfs has recorded the topic's recreation, but not its revision.
	n.revision++
	n.create(iggyPartition)
	n.upload(iggyPartition, 1)
	n.describe(false)
	wantOmitted(t, mustRun(t, o), dir, iggyPartition, "created.revision")
}

// A node of a cluster copies its partitions from its peers, unless they have one replica. No server finds a record that
// a restored partition has had a write-ahead log, or an epoch for which it would discard the partition.
func TestConsensusFilesOfIggy(t *testing.T) {
	const record = "partition-initialization/1048576/created.revision" // of iggyPartition
	for name, c := range map[string]struct{ inCluster, oneReplica, wantMissing bool }{
		"a single server": {false, true, false},
		"three replicas":  {true, false, true},
		"one replica":     {true, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			n, dir := newNode(t), t.TempDir()
			describe := func() {
				n.describeWithUnknown("revision")
				editManifest(t, n.Bucket, func(m *bucket.VolumeManifest) {
					state := m.Logs[iggyPartition]
					state.OneReplica = c.oneReplica
					m.Logs[iggyPartition] = state
					if c.inCluster {
						m.Unknown["."]["storage.epoch"] = bucket.UnknownFile{Content: []byte("12345678"), Mode: 0o644}
					}
				})
			}
			n.upload(iggyPartition, 1)
			describe()
			o := n.options(t, dir)
			mustRun(t, o)

			if err := os.CopyFS(dir, fstest.MapFS{record: {}}); err != nil {
				t.Fatal(err)
			}
			n.upload(iggyPartition, 1)
			describe()
			o.Older = true
			mustRun(t, o)

			read := func(name string) string {
				content, _ := os.ReadFile(filepath.Join(dir, name))
				return string(content)
			}
			if got := read(iggyPartition + "/materialization.missing"); (got == "revision") != c.wantMissing {
				t.Errorf("materialization.missing has %q", got)
			}
			if got := read("storage.epoch"); (got == string(make([]byte, 8))) != c.inCluster {
				t.Errorf("storage.epoch has %q", got)
			}
			if _, err := os.Stat(filepath.Join(dir, record)); err == nil {
				t.Error("the initialization record remains")
			}
		})
	}
}

// A node of a cluster would exit over a log that cannot be marked as missing.
func TestIggyNodeWithoutRevision(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	n.upload(iggyPartition, 1)
	n.describe(false)
	setUnknown(t, n.Bucket, unknownByPartition{".": {"storage.epoch": privateFile("12345678")}})
	mustRun(t, n.options(t, dir))

	for name, want := range map[string]bool{iggyPartition: false, iggyPartition + ".fenced.0": true} {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A restore neither creates nor replaces a partition that Iggy tiers itself.
func TestPartitionThatIggyTiers(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	describe := func() {
		n.describe(false)
		editManifest(t, n.Bucket, func(m *bucket.VolumeManifest) {
			m.Logs[iggyOther] = bucket.LogState{Start: 500, Active: 600, FirstTimestamp: n.tick().UnixMicro(), TieredByBroker: true}
		})
	}
	n.upload(iggyPartition, 1)
	describe()
	o := n.options(t, dir)
	r, err := runAsPredicted(t, o)
	if !errors.Is(err, ErrIncomplete) {
		t.Errorf("a restore that leaves out a partition returns %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, iggyOther)); err == nil || !strings.Contains(strings.Join(r.Lost, "\n"), "Iggy tiers this topic itself") {
		t.Errorf("the partition: %v; the report: %q", err, r.Lost)
	}

	own := fstest.MapFS{"remote.chain": {}, "00000000000000000100.log": {}}
	if err := os.CopyFS(filepath.Join(dir, iggyOther), own); err != nil {
		t.Fatal(err)
	}
	describe()
	o.Older = true
	mustRun(t, o)
	for name := range own {
		if _, err := os.Stat(filepath.Join(dir, iggyOther, name)); err != nil {
			t.Error(err)
		}
	}
}

// The server would delete the new topic's messages for the old topic's revision.
func TestUnknownFilesOfRecreatedTopic(t *testing.T) {
	for _, gaps := range []Gaps{KeepGaps, TruncateAtGaps, RefuseGaps} {
		n, dir := newNode(t), t.TempDir()
		n.streamsOnly = gaps == RefuseGaps // the earlier topic is empty, so there is no conflict
		if !n.streamsOnly {
			n.upload(iggyPartition, 2)
		}
		n.describeWithUnknown("first")
		n.create(iggyPartition)
		n.upload(iggyPartition, 1)
		o := n.options(t, dir)
		o.Gaps = gaps
		wantOmitted(t, mustRun(t, o), dir, iggyPartition, "created.revision")
	}
}

// A mount between two runs replaces the manifest that had the files of a stopped partition.
func TestUnknownFilesOfStoppedPartition(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	n.create(iggyOther)
	n.upload(iggyPartition, 3)
	n.describeWithUnknown("first")
	n.remove(n.key(iggyPartition, 1, ".log"))
	o := n.options(t, dir)
	if _, err := Run(t.Context(), o); !errors.Is(err, ErrIncomplete) {
		t.Fatal(err)
	}
	setUnknown(t, n.Bucket, unknownByPartition{})
	o.Gaps = TruncateAtGaps
	mustRun(t, o)
	wantUnknown(t, dir, "first")
}

func TestUnknownFilesOfKafka(t *testing.T) {
	b, v, o, dir := group(t)
	v.Log("t-0").Upload(0, 10)
	v.PutManifests()
	f, sealed, lost := privateFile("x"), segment.FormatBaseOffset(0)+".new", segment.FormatBaseOffset(99)+".new"
	setUnknown(t, b, unknownByPartition{
		".":   {"new": f, "large": {Omitted: "too large"}, "../outside": f, cleanFile: f},
		"t-0": {"empty": privateFile(""), sealed: f, lost: f},
		"u-0": {"untiered": f},
	})
	got := mustRun(t, o)
	for _, name := range []string{"t-0/empty", "t-0/" + sealed} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm()&0o707 != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	for name, partition := range map[string]string{"new": ".", "large": ".", "../outside": ".", cleanFile: ".", lost: "t-0", "untiered": "u-0"} {
		wantOmitted(t, got, dir, partition, name)
	}
}

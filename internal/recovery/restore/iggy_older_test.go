//go:build system

package restore

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"
)

// A replica with other segment boundaries may put the log start inside a local segment, which stays.
func TestIggyLogStartInsideSegment(t *testing.T) {
	n, dir := newNode(t), t.TempDir()
	n.upload(iggyPartition, 3)
	n.describe(false)
	o := n.options(t, dir)
	mustRun(t, o)
	if err := inDir(o.Root, iggyPartition, func(dir int) error { return removeBelow(dir, perSegment+5) }); err != nil {
		t.Fatal(err)
	}
	n.want(t, dir, iggyPartition, n.logs[iggyPartition].records[1:], 3*perSegment)
}

// A partition that --older does not replace keeps its consumer offsets, and the notes say so.
func TestIggyOlderKeepsConsumerOffsets(t *testing.T) {
	const file, note = "offsets/groups/7", "keeps its own consumer offsets"
	n, dir := newNode(t), t.TempDir()
	n.upload(iggyPartition, 1)
	n.logs[iggyPartition].files[file] = []byte("old")
	n.describe(false)
	o := n.options(t, dir)
	if got := mustRun(t, o); strings.Contains(strings.Join(got.Notes, "\n"), note) {
		t.Errorf("the notes of a whole restore are %q", got.Notes)
	}
	n.logs[iggyPartition].files[file] = []byte("new")
	n.describe(false)
	o.Older = true
	got := mustRun(t, o)
	if offset := filesOf(t, dir)[iggyPartition+"/"+file]; offset != "old" || !strings.Contains(strings.Join(got.Notes, "\n"), note) {
		t.Errorf("the offset is %q, and the notes are %q", offset, got.Notes)
	}
}

// A consumer never stays beyond the end of the log, whether the partition is restored, cut or kept.
func TestIggyLowersConsumerOffsets(t *testing.T) {
	bare := func(offset uint64) []byte { return binary.LittleEndian.AppendUint64(nil, offset) }
	summed := func(offset uint64) []byte {
		return binary.LittleEndian.AppendUint64(bare(offset), xxh3.Hash(bare(offset)))
	}
	damaged := append(bare(99), "checksum"...)
	stored := map[string][]byte{"consumers/1": summed(99), "groups/1": bare(20), "groups/2": bare(19), "groups/3": summed(5), "groups/4": damaged}
	want := map[string][]byte{"consumers/1": summed(19), "groups/1": summed(19), "groups/2": bare(19), "groups/3": summed(5), "groups/4": damaged}
	n, dir := newNode(t), t.TempDir()
	n.upload(iggyPartition, 4)
	for name, content := range stored {
		n.logs[iggyPartition].files["offsets/"+name] = content
	}
	n.describe(false)
	n.remove(n.key(iggyPartition, 2, ".log"))
	o := n.options(t, dir)
	o.Gaps = TruncateAtGaps
	for _, o.Older = range []bool{false, true} {
		mustRun(t, o)
		got := filesOf(t, dir)
		for name, content := range stored {
			at := iggyPartition + "/offsets/" + name
			if got[at] != string(want[name]) {
				t.Errorf("older %v: %s has %x, want %x", o.Older, name, got[at], want[name])
			}
			if err := os.WriteFile(filepath.Join(dir, at), content, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// The number of a deleted topic was reused after the last manifest. After a kill at any step, --older
// removes the old partition, and sets the new one aside once.
func TestIggySetAsideAfterCrash(t *testing.T) {
	for _, point := range []string{"plant", "plant:done", "root:deleted:done", "finish:complete:done"} {
		t.Run(point, func(t *testing.T) {
			n, dir := newNode(t), t.TempDir()
			n.create(iggyOther)
			n.upload(iggyOther, 1)
			n.describe(false)
			o := n.options(t, dir)
			mustRun(t, o)
			delete(n.logs, iggyOther)
			n.describe(false)
			n.create(iggyOther)
			n.upload(iggyOther, 2)
			o.Older, o.Gaps = true, KeepGaps
			crashAt(t, o, point)
			got := mustRun(t, o)
			aside := iggyOther + ".fenced.0"
			n.want(t, dir, aside, n.logs[iggyOther].records, 2*perSegment)
			if dirs := iggyDirs(o.Root, "*"); !slices.Equal(dirs, []string{iggyPartition, aside}) || !strings.Contains(kinds(got), "stray") {
				t.Errorf("the directories are %q after %+v", dirs, got)
			}
		})
	}
}

// A mount after an incomplete restore writes a manifest without the partitions that were left out.
// The run that completes the restore still finds their objects.
func TestIggyCompletedAfterMount(t *testing.T) {
	const created = "streams/0/topics/3/partitions/0"
	n, dir := newNode(t), t.TempDir()
	n.create(iggyOther)
	n.upload(iggyPartition, 1)
	n.describe(false)
	n.restart(iggyPartition)
	n.upload(iggyPartition, 2)
	n.create(created)
	n.upload(created, 2)
	o := n.options(t, dir)
	if got, _ := Run(t.Context(), o); len(got.Stopped) != 2 {
		t.Fatalf("%+v", got)
	}
	lost := n.logs
	n.logs = map[string]*nodeLog{iggyOther: lost[iggyOther]}
	n.describe(false)
	o.Gaps = KeepGaps
	mustRun(t, o)
	n.want(t, dir, iggyPartition, lost[iggyPartition].records, 2*perSegment)
	n.want(t, dir, created+".fenced.0", lost[created].records, 2*perSegment)
}

// If only the streams directory is mounted, the metadata outside it may lack a partition that is
// newer than the manifest. Only a directory of that partition shows that the server knows its
// number.
func TestIggyStreamsOnly(t *testing.T) {
	const listed, created = "0/topics/1/partitions/0", "0/topics/3/partitions/0"
	for name, want := range map[string]string{"lost disk": created + ".fenced.0", "older directory": created} {
		t.Run(name, func(t *testing.T) {
			n, dir := newNode(t), t.TempDir()
			n.streamsOnly = true
			clear(n.logs)
			n.create(listed)
			n.upload(listed, 1)
			o := n.options(t, dir)
			if name == "older directory" {
				n.create(created)
				n.describe(false)
				mustRun(t, o)
				delete(n.logs, created)
				o.Older = true
			}
			n.describe(false)
			n.create(created)
			n.upload(created, 2)
			o.Gaps = KeepGaps
			got := mustRun(t, o)
			n.want(t, dir, listed, n.logs[listed].records, perSegment)
			n.want(t, dir, want, n.logs[created].records, 2*perSegment)
			if dirs := iggyDirs(o.Root, "*"); !slices.Equal(dirs, []string{listed, want}) || strings.Contains(kinds(got), "stray") != (want != created) {
				t.Errorf("the directories are %q after %+v", dirs, got)
			}
		})
	}
}

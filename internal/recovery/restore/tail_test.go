//go:build system

package restore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// wantLocal checks the local segments of a partition, by base offset.
func wantLocal(t *testing.T, dir, name string, want map[uint64][]byte) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, name, "*.log"))
	if len(files) != len(want) {
		t.Errorf("%s has the local segments %v, want %d", name, files, len(want))
	}
	for base, data := range want {
		if got := content(t, dir, name, segment.FormatBaseOffset(base)+".log"); got != string(data) {
			t.Errorf("the segment %d of %s has %d bytes that differ from the %d written", base, name, len(got), len(data))
		}
	}
}

func wantFile(t *testing.T, dir, name string, want []byte) {
	t.Helper()
	if got := content(t, dir, name); got != string(want) {
		t.Errorf("%s is %q, want %q", name, got, want)
	}
}

// wantInherited checks whether a mount with the backup off would delete the volume's tails, and that
// the result has a note if it would not.
func wantInherited(t *testing.T, dir string, result Result, want bool) {
	t.Helper()
	_, err := os.Stat(filepath.Join(dir, backing.StateDir, backing.TailsFile))
	noted := slices.ContainsFunc(result.Notes, func(note string) bool { return strings.Contains(note, "backup.enabled") })
	if (err == nil) != want || noted == want {
		t.Errorf("the flag: %v; the notes: %q", err, result.Notes)
	}
}

// A tail becomes the active segment, which Kafka recovers from the producer snapshot at its base
// offset. That includes a partition that only the tail index knows, and whose log starts inside a
// batch.
func TestTail(t *testing.T) {
	b, v, o, dir := group(t)
	l := v.Log("t-0", [2]uint64{0, 0}, [2]uint64{3, 12}).Upload(0, 10).Tail(8, 13, 15)
	l.Snapshot = catalogtest.EmptySnapshot()
	v.PutManifests()
	fresh, batch := v.Log("u-0"), segmenttest.KafkaBatch(4, segmenttest.Time(4), [][]byte{{1}, {2}, {3}})
	fresh.Start, fresh.Pieces = 5, [][]byte{slices.Concat(fresh.Batches(0, 4), batch)}
	v.Backup()
	backup := matching(b.Store, "/.tierfs/pack-")

	result := mustRun(t, o)
	if diff := cmp.Diff([]Tail{{"t-0", 10, 14}, {"u-0", 5, 6}}, result.Tails); diff != "" || len(result.Lost) > 0 {
		t.Errorf("%s\nlost: %v", diff, result.Lost)
	}
	wantLocal(t, dir, "t-0", map[uint64][]byte{10: l.Batches(10, 15)})
	wantLocal(t, dir, "u-0", map[uint64][]byte{4: batch})
	wantFile(t, dir, "t-0/"+segment.FormatBaseOffset(10)+".snapshot", l.Snapshot)
	wantFile(t, dir, "t-0/leader-epoch-checkpoint", []byte("0\n2\n0 0\n3 12\n"))
	wantFile(t, dir, recoveryFile, checkpointOf("t 0 10", "u 0 4"))
	wantFile(t, dir, watermarkFile, checkpointOf("t 0 15", "u 0 7"))
	wantFile(t, dir, logStartFile, checkpointOf("u 0 5"))
	wantInherited(t, dir, result, true)
	if after := matching(b.Store, "/.tierfs/pack-"); !slices.Equal(after, backup) {
		t.Errorf("the restore has changed the packs from %v to %v", backup, after)
	}
}

// A transaction that began in a segment is aborted in the tail, and another stays open. The restore
// writes no marker for that one, and reports it even if it is interrupted after the download.
func TestTransactionsInTheTail(t *testing.T) {
	_, v, o, dir := group(t)
	l := v.Log("t-0")
	l.Store(0, 1, slices.Concat(transactional(0, 7, false), transactional(1, 7, false)), nil)
	l.Pieces = [][]byte{slices.Concat(transactional(2, 7, true), transactional(3, 8, false))}
	v.PutManifests()
	v.Backup()
	crashAt(t, o, "plant:done")
	open := findings(mustLack(t, o), catalog.OpenTransaction)
	if len(open) != 1 || open[0].From != 3 || !strings.Contains(open[0].Text, "producer 8") {
		t.Errorf("the open transactions are %v", open)
	}
	wantLocal(t, dir, "t-0", map[uint64][]byte{2: l.Pieces[0]})
	aborted := make([]byte, 34) // version, producer, first offset, last offset, last stable offset
	aborted[9], aborted[25], aborted[33] = 7, 2, 3
	wantFile(t, dir, "t-0/"+segment.FormatBaseOffset(2)+".txnindex", aborted)
	wantFile(t, dir, watermarkFile, checkpointOf("t 0 4"))
}

// The tail keeps the boundaries of the segments that were uploaded ahead of an earlier one.
func TestTailBeforeUploadedSegments(t *testing.T) {
	_, v, o, dir := group(t)
	l := v.Log("t-0").Upload(10, 20).Tail(0, 10)
	v.PutManifests()
	v.Backup()
	mustRun(t, o)
	wantLocal(t, dir, "t-0", map[uint64][]byte{0: l.Batches(0, 10), 10: l.Batches(10, 20), 20: nil})
	wantFile(t, dir, recoveryFile, checkpointOf("t 0 20"))
}

// A damaged pack is found only during the download. It stops the partition like any gap.
func TestGapInTheTail(t *testing.T) {
	for name, gaps := range map[string]Gaps{"cut": TruncateAtGaps, "keep": KeepGaps} {
		t.Run(name, func(t *testing.T) {
			b, v, o, dir := group(t)
			l := v.Log("t-0").Tail(0, 4, 8, 12)
			v.Log("u-0").Upload(0, 10)
			v.PutManifests()
			_, packs := v.Backup()
			b.Corrupt(packs[1], func(data []byte) []byte { data[40] ^= 1; return data })
			result, err := Run(t.Context(), o)
			if found := findings(result, catalog.Gap); !errors.Is(err, ErrIncomplete) || len(found) != 1 || found[0].From != 4 || found[0].To != 7 {
				t.Fatalf("%v, with the gaps %v", err, found)
			}
			if _, err := os.Stat(filepath.Join(dir, "t-0")); err == nil || len(result.Tails) > 0 {
				t.Errorf("the partition was restored, with the tails %v", result.Tails)
			}
			wantInherited(t, dir, result, false)
			o.Gaps = gaps
			wantInherited(t, dir, mustRun(t, o), false)
			want := map[uint64][]byte{0: l.Batches(0, 4)}
			if gaps == KeepGaps {
				want[8] = l.Batches(8, 12)
			}
			wantLocal(t, dir, "t-0", want)
		})
	}
}

// An older state is replaced only if the backup has more than its active segment.
func TestOlderStateAndTail(t *testing.T) {
	_, v, o, dir := group(t)
	l := v.Log("t-0").Upload(0, 10).Tail(10, 14)
	v.PutManifests()
	v.Backup()
	mustRun(t, o)
	o.Older, o.Explicit, o.TakeOver = true, true, true
	if result := mustRun(t, o); result.Partitions != 0 {
		t.Errorf("an equal log was replaced: %+v", result)
	}
	l.Tail(14, 16)
	v.Backup()
	mustRun(t, o)
	wantLocal(t, dir, "t-0", map[uint64][]byte{10: l.Batches(10, 16)})
}

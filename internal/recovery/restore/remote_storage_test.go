//go:build system

package restore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// wholeEpochs is the leader epoch checkpoint of a log that starts at offset 0.
const wholeEpochs = "0\n3\n0 0\n1 5\n2 25\n"

// remoteLog adds t-0 with the offsets 20 to 39. Its earlier records are in Kafka's remote storage.
func remoteLog(r *catalogtest.Replica) *catalogtest.Log {
	l := r.Log("t-0", [2]uint64{0, 0}, [2]uint64{1, 5}, [2]uint64{2, 25}).Upload(20, 30, 40)
	l.Start = 20
	r.Files[logStartFile] = checkpointOf("t 0 0")
	return l
}

// wantLogStart checks the epochs of t-0, and its entry in the checkpoint of log start offsets.
func wantLogStart(t *testing.T, dir, epochs, entry string) {
	t.Helper()
	if got := content(t, dir, "t-0", bucket.LeaderEpochFile); got != epochs {
		t.Errorf("the epochs are %q, want %q", got, epochs)
	}
	got, err := os.ReadFile(filepath.Join(dir, logStartFile))
	if (entry == "" && !os.IsNotExist(err)) || (entry != "" && string(got) != string(checkpointOf(entry))) {
		t.Errorf("the logs start at %q (%v), want %q", got, err, entry)
	}
}

// Kafka keeps and finds its remote segments only if the checkpoint and the epochs go back to them.
// Deleted records stay deleted, without a finding.
func TestKafkaRemoteStorage(t *testing.T) {
	type world struct {
		*catalogtest.Bucket
		own *catalogtest.Replica
		log *catalogtest.Log
	}
	other := func(w world, start uint64, epochs [2]uint64, entry string) {
		r := w.Replica("other", 2, time.Hour)
		r.Log("t-0", epochs).Start = start
		if entry != "" {
			r.Files[logStartFile] = checkpointOf(entry)
		}
		r.PutManifests()
	}
	for _, tc := range []struct {
		name          string
		change        func(world)
		epochs, entry string
		remote        [2]uint64 // the offsets of the finding; zero for none
	}{
		{"remote", func(world) {}, wholeEpochs, "t 0 0", [2]uint64{0, 19}},
		{"remote, after retention there", func(w world) {
			w.log.Epochs, w.own.Files[logStartFile] = [][2]uint64{{1, 10}, {2, 25}}, checkpointOf("t 0 10")
		}, "0\n2\n1 10\n2 25\n", "t 0 10", [2]uint64{10, 19}},
		{"remote, only an empty segment is local", func(w world) { w.log.Start = 40 }, wholeEpochs, "t 0 0", [2]uint64{0, 39}},
		{"remote, the backup is newer", func(w world) {
			w.log.Start, w.log.Markers = 0, nil
			w.own.PutManifests()
			w.log.Start = 40
			w.log.Tail(40, 45)
			w.own.Backup()
		}, wholeEpochs, "t 0 0", [2]uint64{0, 39}},
		{"remote, before the first checkpoint", func(w world) { delete(w.own.Files, logStartFile) }, wholeEpochs, "", [2]uint64{}},
		{"remote, a replica that 0.3.0 seeded", func(w world) { other(w, 20, [2]uint64{1, 20}, "t 0 0") }, wholeEpochs, "t 0 0", [2]uint64{0, 19}},
		{"remote, DeleteRecords into a local segment", func(w world) { w.own.Files[logStartFile] = checkpointOf("t 0 27") }, "0\n1\n2 27\n", "t 0 27", [2]uint64{}},
		{"remote, DeleteRecords up to the first local segment", func(w world) { w.own.Files[logStartFile] = checkpointOf("t 0 20") }, "0\n2\n1 20\n2 25\n", "t 0 20", [2]uint64{}},
		{"remote storage was turned off and deleted", func(w world) { other(w, 30, [2]uint64{2, 30}, "") }, "0\n1\n2 30\n", "", [2]uint64{}},
		{"retention after DeleteRecords, with an outdated checkpoint", func(w world) {
			w.log.Epochs, w.own.Files[logStartFile] = [][2]uint64{{1, 20}, {2, 25}}, checkpointOf("t 0 7")
		}, "0\n2\n1 20\n2 25\n", "", [2]uint64{}},
		{"retention inside another replica's segment, with outdated epochs", func(w world) {
			delete(w.own.Files, logStartFile)
			other(w, 27, [2]uint64{2, 25}, "")
		}, "0\n1\n2 25\n", "t 0 27", [2]uint64{}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b, v, o, dir := group(t)
			l := remoteLog(v)
			tc.change(world{b, v, l})
			if len(l.Pieces) == 0 {
				v.PutManifests()
			}
			crashAt(t, o, "plant:done")
			var remote [2]uint64
			for _, f := range findings(mustRun(t, o), catalog.RemoteStorage) {
				remote = [2]uint64{f.From, f.To}
			}
			if remote != tc.remote {
				t.Errorf("the finding names the offsets %v, want %v", remote, tc.remote)
			}
			wantLogStart(t, dir, tc.epochs, tc.entry)
		})
	}
}

// A partition that --older keeps gets Kafka's log start offset, not the first local one.
func TestKafkaRemoteStorageOlder(t *testing.T) {
	_, v, o, dir := group(t)
	l := remoteLog(v)
	v.PutManifests()
	mustRun(t, o)
	l.Start, v.Files[logStartFile] = 30, checkpointOf("t 0 3")
	v.PutManifests()
	o.Older, o.Explicit, o.TakeOver = true, true, true
	if got := mustRun(t, o); got.Partitions != 0 {
		t.Fatalf("%+v", got)
	}
	wantLogStart(t, dir, wholeEpochs, "t 0 3")

	delete(v.Files, logStartFile) // the directory's own entry is all that is known now
	v.PutManifests()
	mustRun(t, o)
	wantLogStart(t, dir, wholeEpochs, "t 0 3")
}

// A mount has replaced the checkpoint in the store before a stopped partition is added.
func TestKafkaRemoteStorageCompleting(t *testing.T) {
	b, v, o, dir := group(t)
	v.Log("whole-0").Upload(0, 10)
	l := remoteLog(v)
	v.PutManifests()
	remove(t, b.Store, l.Key(l.Markers[0], bucket.LogSuffix))
	if result, err := Run(t.Context(), o); !errors.Is(err, ErrIncomplete) {
		t.Fatalf("%+v, %v", result, err)
	}
	delete(v.Logs, "t-0")
	delete(v.Files, logStartFile)
	v.PutManifests()
	o.Gaps = TruncateAtGaps
	mustRun(t, o)
	wantLogStart(t, dir, "0\n2\n0 0\n1 5\n", "")
}

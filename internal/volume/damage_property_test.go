package volume

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
	"github.com/tierfs/tierfs/metrics/status"
)

// nextBirth returns once a new inode is younger than all existing ones.
func (w *world) nextBirth() {
	w.t.Helper()
	dir := w.t.TempDir()
	born := func() int64 {
		f, err := os.CreateTemp(dir, "")
		w.do(err)
		defer f.Close()
		return linux.Birth(int(f.Fd()), "")
	}
	for first := born(); born() == first; { // testrules: the kernel's clock ticks outside of the bubble
	}
}

// replaceFile gives a name in the backing directory a new inode with the old mtime, as Kafka's cleaner does.
func (w *world) replaceFile(name string, content []byte) {
	w.t.Helper()
	path := filepath.Join(w.path, name)
	old, err := os.Stat(path)
	w.do(err)
	w.write(name+".new", content)
	w.do(errors.Join(os.Chtimes(path+".new", old.ModTime(), old.ModTime()), os.Rename(path+".new", path)))
}

func (w *world) openHandedBack(handedBack bool) {
	w.t.Helper()
	w.tune = func(o *Options) { o.HandedBack = handedBack }
	w.open()
}

// The first segment of a world has 8 batches of 5 records.
const firstBatches, batchRecords = 8, 5

// rewrite is a broker's version of the first segment.
type rewrite struct {
	what                  string
	batches               [][]byte
	newFile, newSuccessor bool
	compacted             bool
	next                  uint64 // the base offset of the successor
}

// drawRewrite returns what a broker may do to a segment, including nothing.
func drawRewrite(r *rand.Rand, original [][]byte) rewrite {
	v := rewrite{what: "nothing", batches: original, compacted: r.IntN(2) == 0, next: firstBatches * batchRecords}
	refetched := func(from, to int) (batches [][]byte) {
		for i := from; i < to; i++ {
			values := slices.Repeat([][]byte{bytes.Repeat([]byte{'n'}, 200)}, batchRecords)
			batches = append(batches, segmenttest.KafkaBatch(uint64(i*batchRecords), segmenttest.Epoch, values))
		}
		return batches
	}

	switch kept := r.IntN(firstBatches); r.IntN(3) {
	case 1:
		end := kept + r.IntN(firstBatches-kept+1)
		if !v.compacted { // such a log has no gaps
			end = max(end, 1)
			v.next = uint64(end * batchRecords)
		}
		v.what = fmt.Sprintf("a truncation to %d batches, and a roll after %d", kept, end)
		v.batches = slices.Concat(original[:kept], refetched(kept, end))
		v.newSuccessor = true
		v.newFile = kept == 0 && r.IntN(2) == 0 && v.compacted
	case 2:
		v.what = "the cleaner"
		v.batches = slices.DeleteFunc(slices.Clone(original), func([]byte) bool { return r.IntN(firstBatches) >= kept })
		v.compacted = true
		v.newFile = true
	}
	return v
}

// drawDamage returns a file after an accident, or unchanged.
func drawDamage(r *rand.Rand, file []byte) []byte {
	at := r.IntN(len(file) + 1)
	foreign, _, _ := segmenttest.Kafka(uint64(1000+r.IntN(1000)), 1, batchRecords, 200)
	switch r.IntN(7) {
	case 0:
		return file[:at]
	case 1:
		return file[:at-at%len(foreign)]
	case 2:
		return slices.Concat(file[:at], make([]byte, r.IntN(len(file)-at+1)), file[min(at+len(foreign), len(file)):])
	case 3:
		return slices.Concat(file[:at], foreign)
	case 4:
		file = slices.Clone(file)
		clear(file[at:min(at+1+r.IntN(3000), len(file))])
	}
	return file
}

// TestRepairIsHarmless draws a file that a broker and then an accident have changed, and requests a
// repair. Whatever the volume takes the file for, the repair removes no valid batch, and brings back none
// that the broker has discarded. In every fourth case the volume is not told that a broker could run, so
// that it judges wrongly, and it must still remove nothing.
func TestRepairIsHarmless(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range uint64(400) {
		seed += seedtest.Base(t)
		runInBubble(t, fmt.Sprint(seed), func(t *testing.T) {
			outcomes[repairDrawnFile(newWorld(t, 2), rand.New(rand.NewPCG(seed, 0)))]++
		})
	}

	t.Log(outcomes)
	for _, outcome := range []string{"repaired", "disputed", "superseded"} {
		if outcomes[outcome] < 20 && !t.Failed() {
			t.Errorf("only %d cases are %s", outcomes[outcome], outcome)
		}
	}
}

func repairDrawnFile(w *world, r *rand.Rand) (outcome string) {
	original := slices.Collect(slices.Chunk(w.logs[0], len(w.logs[0])/firstBatches))
	v := drawRewrite(r, original)
	file := drawDamage(r, slices.Concat(v.batches...))
	told := r.IntN(4) > 0

	w.do(w.upload("t-0", 0))
	objects := w.logObjects()
	w.close()
	w.nextBirth()
	w.applyRewrite(v, file)
	w.openHandedBack(told)

	outcome = "superseded"
	for _, s := range w.v.Damage.List() {
		repaired, err := w.v.Transfers.Repair(w.t.Context(), s, true)
		if repaired {
			outcome = "repaired"
		} else if err != nil {
			w.wantRefused(err, status.ReasonDisputed)
			outcome = "disputed"
		}
	}
	if bytes.Equal(file, w.logs[0]) {
		outcome = "intact"
	}

	after, err := w.content(w.dir("t-0"), name(0))
	w.do(err)
	if (outcome == "repaired" && !bytes.Equal(after, w.logs[0])) || (outcome != "repaired" && !bytes.Equal(after, file)) {
		w.t.Fatalf("%s: the file is %s, but has other bytes", v.what, outcome)
	}
	for _, batch := range validBatches(file) {
		if !bytes.Contains(after, batch[uncheckedHeader:]) {
			w.t.Errorf("%s: the repair has removed a valid batch", v.what)
		}
	}
	for i, batch := range original {
		discarded := !slices.ContainsFunc(v.batches, func(b []byte) bool { return bytes.Equal(b, batch) })
		if told && discarded && bytes.Contains(after, batch) {
			w.t.Errorf("%s: the repair has brought back batch %d", v.what, i)
		}
	}

	undamaged := bytes.Equal(file, slices.Concat(v.batches...))
	if told && undamaged && outcome != "superseded" && outcome != "intact" {
		w.t.Errorf("%s: the broker's file is %s", v.what, outcome)
	}
	w.collectAll()
	if outcome != "superseded" && !slices.Equal(w.logObjects(), objects) {
		w.t.Errorf("%s: the file is %s, and its object is gone", v.what, outcome)
	}
	return outcome
}

// applyRewrite changes the closed volume as the broker would have, with file as the first segment.
func (w *world) applyRewrite(v rewrite, file []byte) {
	if v.newFile {
		w.replaceFile("t-0/"+name(0), file)
	} else {
		w.write("t-0/"+name(0), file)
	}
	if v.newSuccessor {
		w.do(os.Remove(filepath.Join(w.path, "t-0", name(w.starts[1]))))
		w.do(os.Remove(filepath.Join(w.path, "t-0", indexName(w.starts[1]))))
		w.addSegment("t-0", &v.next)
	}
	if v.compacted {
		w.write("cleaner-offset-checkpoint", []byte("0\n1\nt 0 40\n"))
	}
}

// uncheckedHeader is the size of a batch's base offset, length and leader epoch.
const uncheckedHeader = 16

// validBatches tries every position of a file, without the code under test.
func validBatches(file []byte) (batches [][]byte) {
	for at := 0; at+61 <= len(file); at++ {
		size := 12 + int(file[at+10])<<8 + int(file[at+11])
		if file[at+16] != 2 || file[at+8] != 0 || file[at+9] != 0 || size < 61 || at+size > len(file) {
			continue
		}
		sealed := slices.Clone(file[at : at+size])
		segmenttest.KafkaSeal(sealed)
		if bytes.Equal(sealed, file[at:at+size]) {
			batches = append(batches, sealed)
		}
	}
	return batches
}

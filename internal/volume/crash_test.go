package volume

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/marker"
)

// crash is the value with which a Step hook panics to simulate a kill. Nothing after the step runs,
// and the volume is reopened.
type crash struct{ step string }

// outcome is the expected content of files by name. nil means that the file does not exist.
type outcome map[string][]byte

// An operation acts on the segment at w.starts[0]. Afterwards, the files must match one of the
// outcomes. Segments that the outcome does not mention must be unchanged.
type operation struct {
	name    string
	prepare func(w *world)
	run     func(w *world) error
	after   func(w *world) []outcome
}

var swapped = []byte("compacted")

// These functions return the names of the operations' files.
func first(w *world) string   { return name(w.starts[0]) }
func second(w *world) string  { return name(w.starts[1]) }
func deleted(w *world) string { return first(w) + ".deleted" }

// These functions set up the state before an operation.
func local(*world)        {}
func uploaded(w *world)   { w.do(w.upload("t-0", w.starts[0])) }
func remoteOnly(w *world) { w.remote(w.starts[0]) }

func both(one, other func(*world)) func(*world) {
	return func(w *world) { one(w); other(w) }
}

func withSwap(prepare func(*world)) func(*world) {
	return both(prepare, func(w *world) { w.write("t-0/swap", swapped) })
}

// cleaned returns the name under which Kafka's log cleaner prepares a new version of the segment.
func cleaned(w *world) string { return first(w) + ".swap" }

func withCleaned(prepare func(*world)) func(*world) {
	return both(prepare, func(w *world) { w.write("t-0/"+cleaned(w), swapped) })
}

// These functions are the operations.
func write(w *world) error {
	return w.mutate(w.dir("t-0"), first(w), Mutation{Kind: Write}, overwrite(20, []byte("changed")))
}

func rehydrate(w *world) error {
	return w.v.Transfers.Rehydrate(w.t.Context(), w.segment("t-0", w.starts[0]).File)
}

func unlink(w *world) error { return w.unlinkInSwap(w.dir("t-0"), first(w)) }

func empty(name func(*world) string) func(*world) error {
	return func(w *world) error {
		return w.mutate(w.dir("t-0"), name(w), Mutation{Kind: Truncate}, truncate(0))
	}
}

func rename(from, to func(*world) string) func(*world) error {
	return func(w *world) error { d := w.dir("t-0"); return w.v.Namespace.Rename(d, from(w), d, to(w), 0) }
}

func renameOver(from, to func(*world) string) func(*world) error {
	return func(w *world) error { return w.renameInSwap(w.dir("t-0"), from(w), to(w)) }
}

// swapIn replaces the segment as the broker does, which ends its upload.
func swapIn(w *world) error { return rename(cleaned, first)(w) }

// replace replaces the segment as an editor does, which keeps its object.
func replace(w *world) error {
	d := w.dir("t-0")
	return w.v.Namespace.Rename(d, "swap", d, first(w), 0)
}

// These functions return the possible contents afterwards.
func firstLog(w *world) []byte { return w.logs[w.starts[0]] }

func changedLog(w *world) []byte {
	b := bytes.Clone(firstLog(w))
	copy(b[20:], "changed")
	return b
}

func whole(w *world) []outcome { return []outcome{{first(w): firstLog(w)}} }

func or(more func(w *world) outcome) func(w *world) []outcome {
	return func(w *world) []outcome { return append(whole(w), more(w)) }
}

func operations() []operation {
	moved := func(w *world) { w.do(rename(first, deleted)(w)) }
	changed := or(func(w *world) outcome { return outcome{first(w): changedLog(w)} })
	gone := or(func(w *world) outcome { return outcome{first(w): nil} })
	emptied := or(func(w *world) outcome { return outcome{first(w): {}} })
	replaced := or(func(w *world) outcome { return outcome{first(w): swapped} })
	renamed := or(func(w *world) outcome { return outcome{first(w): nil, deleted(w): firstLog(w)} })
	// Replacing a local file with a remote one takes two steps in the backing directory.
	over := func(w *world) []outcome {
		return append(whole(w), outcome{first(w): firstLog(w), second(w): nil}, outcome{first(w): nil, second(w): firstLog(w)})
	}
	return []operation{
		{"upload", local, func(w *world) error { return w.upload("t-0", w.starts[0]) }, whole},
		{"evict", uploaded, func(w *world) error { return w.evict("t-0", w.starts[0]) }, whole},
		{"evict open", uploadedAndOpen, func(w *world) error { return w.evict("t-0", w.starts[0]) }, whole},
		{"write uploaded", asLast(uploaded), write, changed},
		{"write remote", asLast(remoteOnly), write, changed},
		{"rehydrate", remoteOnly, rehydrate, whole},
		{"end tiering", uploaded, endTiering, whole},
		{"leave", remoteOnly, turnTieringOff, whole},
		{"withdraw", tieringEnded, decommission, whole},
		{"truncate uploaded", asLast(uploaded), empty(first), emptied},
		{"truncate remote", asLast(remoteOnly), empty(first), emptied},
		{"truncate filling", asLast(remoteOnly), whileRehydrating(empty(first)), emptied},
		{"truncate deleted", both(remoteOnly, moved), empty(deleted), func(w *world) []outcome {
			return []outcome{{deleted(w): firstLog(w)}, {deleted(w): {}}}
		}},
		{"unlink uploaded", uploaded, unlink, gone},
		{"unlink remote", remoteOnly, unlink, gone},
		{"unlink filling", remoteOnly, whileRehydrating(unlink), gone},
		{"rename uploaded", uploaded, rename(first, deleted), renamed},
		{"rename remote", remoteOnly, rename(first, deleted), renamed},
		{"rename filling", remoteOnly, whileRehydrating(rename(first, deleted)), renamed},
		{"rename over uploaded", withCleaned(uploaded), swapIn, replaced},
		{"rename over remote", withCleaned(remoteOnly), swapIn, replaced},
		{"rename over filling", withCleaned(remoteOnly), whileRehydrating(swapIn), replaced},
		{"rename remote over local", remoteOnly, rename(first, second), over},
		{"rename remote over uploaded", both(remoteOnly, func(w *world) { w.do(w.upload("t-0", w.starts[1])) }), renameOver(first, second), over},
		{"sweep", both(both(uploaded, claimed), withOrphan), sweepAll, sweptAgain},
		{"sweep a lost partition", both(both(uploaded, claimed), withLostOrphan), sweepAll, sweptAgain},
		{"mount", func(w *world) { w.do(unmountCleanly(w)) }, noteMount, whole},
		{"unmount", uploaded, unmountCleanly, whole},
		{"sign", claimed, finalHeartbeat, whole},
		{"epoch", local, func(w *world) error {
			if err := w.v.Owner.Check(w.t.Context()); err != nil {
				return err
			}
			_ = w.v.Close()
			return w.tryOpen()
		}, whole},
	}
}

// states are the states in which the first segment has an object.
var states = []struct {
	name    string
	prepare func(*world)
}{{"uploaded", uploaded}, {"leaving", evicting}, {"remote", remoteOnly}}

// withEpochs gives the first segment leader epochs that are not zero, so that a hole changes them.
func withEpochs(w *world) {
	setEpochs(firstLog(w), 7)
	w.write("t-0/"+first(w), firstLog(w))
}

// dataChanges returns the changes of the first segment's data in each state. then completes the
// preparation.
func dataChanges(then func(*world)) (all []operation) {
	truncated := or(func(w *world) outcome { return outcome{first(w): firstLog(w)[:100]} })
	holed := or(func(w *world) outcome { return outcome{first(w): zeroed(firstLog(w), batchEpoch)} })
	changed := or(func(w *world) outcome { return outcome{first(w): changedLog(w)} })
	for _, at := range states {
		prepare := inOrder(withEpochs, at.prepare, then)
		all = append(all,
			operation{"write into " + at.name, prepare, write, changed},
			operation{"cut " + at.name, prepare, mutation(Truncate, 100, truncate(100)), truncated},
			operation{"punch " + at.name, prepare, mutation(Allocate, 0, punch(batchEpoch, 4)), holed},
			operation{"zero " + at.name, prepare, mutation(Allocate, 0, zeroRange(batchEpoch, 4)), holed},
		)
	}
	return all
}

// mutations returns the changes in each state that end an upload. Such a segment never keeps its old
// object.
func mutations() []operation {
	// A recreated file exists as soon as it is created, and is written afterwards.
	recreated := func(w *world) []outcome {
		return append(whole(w), outcome{first(w): nil}, outcome{first(w): {}}, outcome{first(w): otherLog(w)})
	}
	withOther := func(w *world) { w.write("t-0/other", otherLog(w)) }

	all := dataChanges(removeLater)
	for _, at := range states {
		all = append(all, operation{"recreate " + at.name, inOrder(withEpochs, at.prepare, withOther), recreate, recreated})
	}

	// Log recovery truncates the segment first, and removes the later ones afterwards.
	cutInRecovery := func(w *world) {
		uploaded(w)
		w.do(mutation(Truncate, int64(secondBatch(w)), truncate(int64(secondBatch(w))))(w))
		removeLater(w)
	}
	cut := func(w *world) []outcome { return []outcome{{first(w): firstLog(w)[:secondBatch(w)]}} }
	moved := or(func(w *world) outcome { return outcome{first(w): nil, deleted(w): firstLog(w)} })
	return append(all,
		operation{"examine superseded", cutInRecovery, examineFirst, cut},
		operation{"unlink leaving", evicting, unlink, or(func(w *world) outcome { return outcome{first(w): nil} })},
		operation{"rename leaving", evicting, rename(first, deleted), moved},
		operation{"retire", withOldObjectPending, (*world).collectDue, whole},
	)
}

// accidents returns the changes of a sealed segment, and the steps that follow them. The segment
// keeps its object throughout.
func accidents() []operation {
	changed := or(func(w *world) outcome { return outcome{first(w): changedLog(w)} })
	emptied := or(func(w *world) outcome { return outcome{first(w): {}} })
	replaced := or(func(w *world) outcome { return outcome{first(w): swapped} })
	stillChanged := func(w *world) []outcome { return []outcome{{first(w): changedLog(w)}} }
	stillReplaced := func(w *world) []outcome { return []outcome{{first(w): swapped}} }
	after := func(prepare func(*world), run func(*world) error) func(*world) {
		return both(prepare, func(w *world) { w.do(run(w)) })
	}

	all := dataChanges(local)
	for _, at := range states {
		all = append(all,
			operation{"truncate " + at.name, at.prepare, empty(first), emptied},
			operation{"rename over " + at.name, withSwap(at.prepare), replace, replaced},
		)
	}
	return append(all,
		operation{"truncate filling", remoteOnly, whileRehydrating(empty(first)), emptied},
		operation{"rename over filling", withSwap(remoteOnly), whileRehydrating(replace), replaced},
		operation{"rename over damaged", withSwap(overwritten), replace, func(w *world) []outcome { return append(stillChanged(w), stillReplaced(w)...) }},
		operation{"examine corrupt", corruptedUnmounted, examineFirst, stillChanged},
		operation{"examine intact", after(uploaded, rewriteUnchanged), examineFirst, whole},
		operation{"repair overwritten", overwritten, repairFirst, changed},
		operation{"repair truncated", after(remoteOnly, empty(first)), repairFirst, emptied},
		operation{"repair resized", after(both(withResize, remoteOnly), empty(first)), repairFirst, func(w *world) []outcome {
			return append(emptied(w), outcome{first(w): make([]byte, len(firstLog(w)))})
		}},
		operation{"repair replaced", after(withSwap(remoteOnly), replace), repairFirst, replaced},
	)
}

// corruptedUnmounted leaves the first segment as a suspect to which the mount has seen no write.
func corruptedUnmounted(w *world) {
	uploaded(w)
	w.close()
	uploadedAt, err := os.Stat(firstMarkerPath(w))
	w.do(err)

	w.write("t-0/"+first(w), changedLog(w))
	w.do(os.Chtimes(firstPath(w), time.Time{}, uploadedAt.ModTime().Add(time.Second)))
	w.open()
}

func rewriteUnchanged(w *world) error { return mutation(Write, 0, overwrite(0, firstLog(w)))(w) }

// crashKeepingObject is crashEverywhere for an accident. Afterwards the segment must have the same
// marker as before, and must be repairable if it differs from its object.
func crashKeepingObject(t *testing.T, op operation, newWorld func(*testing.T) *world) {
	var before marker.Marker
	op.prepare = both(op.prepare, func(w *world) { before = w.segment("t-0", w.starts[0]).Record })

	crashEverywhere(t, op, newWorld, func(w *world) {
		now, err := w.content(w.dir("t-0"), first(w))
		w.do(err)
		if !bytes.Equal(now, firstLog(w)) {
			w.do(repairFirst(w))
		}

		w.wantObjectKept(firstLog(w), firstLog(w))
		if rec := w.segment("t-0", w.starts[0]).Record; rec != before {
			w.t.Errorf("the marker is %+v, and was %+v", rec, before)
		}
	})
}

// whileRehydrating runs an operation after a rehydration of the segment has written all data, but
// before it has finished. From then on, the steps of both are crash points.
func whileRehydrating(run func(w *world) error) func(w *world) error {
	return func(w *world) error {
		step := w.step
		var err error
		w.step = func(s string) {
			if s == "rehydrate:fill:done" {
				w.step = step
				err = run(w)
			}
		}
		return errors.Join(w.v.Transfers.Rehydrate(w.t.Context(), w.segment("t-0", w.starts[0]).File), err)
	}
}

// crashEverywhere runs an operation once to completion, and once with a crash at each of its steps.
// It passes each recovered volume to the checks in more.
func crashEverywhere(t *testing.T, op operation, newWorld func(*testing.T) *world, more ...func(*world)) {
	var steps []string
	bubble(t, func(t *testing.T) {
		w := newWorld(t)
		op.prepare(w)
		w.step = func(s string) { steps = append(steps, s) }
		w.do(op.run(w))
		check(t, w, op, more...)
	})
	if len(steps) == 0 {
		t.Fatal("no steps")
	}
	for i := range steps {
		runInBubble(t, fmt.Sprintf("%d %s", i, steps[i]), func(t *testing.T) {
			w := newWorld(t)
			op.prepare(w)
			w.crashAt(i, func() { _ = op.run(w) })
			check(t, w, op, more...)
		})
	}
}

// crashAt interrupts an operation at its i-th step.
func (w *world) crashAt(i int, run func()) {
	w.t.Helper()
	at := 0
	w.step = func(s string) {
		if at == i {
			panic(crash{s})
		}
		at++
	}
	if !runToCrash(run) {
		w.t.Fatalf("step %d was not reached", i)
	}
	w.step = nil
}

// crashIn is crashAt for the first step with the given name. The volume may stay in use afterwards,
// as after a failure.
func (w *world) crashIn(step string, run func()) {
	w.t.Helper()
	w.step = func(s string) {
		if s == step {
			panic(crash{s})
		}
	}
	if !runToCrash(run) {
		w.t.Fatalf("step %s was not reached", step)
	}
	w.step = nil
}

func runToCrash(run func()) (crashed bool) {
	defer func() {
		if r := recover(); r != nil {
			if _, ok := r.(crash); !ok {
				panic(r)
			}
			crashed = true
		}
	}()
	run()
	return false
}

// check reopens the volume as after a kill, and checks all invariants.
func check(t *testing.T, w *world, op operation, more ...func(*world)) {
	t.Helper()
	w.step = nil
	w.close()
	w.tune = func(o *Options) { o.Behind = true } // check the outcome before the scan is complete
	w.open()
	w.tune = nil
	w.partition("t-0") // scans the directory
	w.brokerStarts()
	w.do(w.v.Owner.Check(t.Context()))
	d := w.dir("t-0")
	wantOneOf(t, w, d, op.after(w))
	w.do(w.v.Scanner.Wait(t.Context()))
	for _, p := range w.v.Table.Partitions() {
		for _, s := range p.Segments() {
			if s.State == Quarantined {
				t.Errorf("segment %d is quarantined", s.Start)
			}
		}
	}
	w.collectAll()
	if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
		t.Errorf("the store has %v, named are %v", got, want)
	}
	if left := w.listBacking(".tierfs/intents"); len(left) != 0 {
		t.Errorf("intents are left: %v", left)
	}
	if left := w.listBacking(".tierfs/tombstones"); len(left) != 0 {
		t.Errorf("tombstones are left: %v", left)
	}
	backingNames := w.listBacking("t-0")
	for _, n := range backingNames {
		if vis, ok := backing.VisibleOfUploaded(n); ok && !slices.Contains(backingNames, vis) {
			t.Errorf("a marker is left without its segment: %s", n)
		}
		if vis, ok := backing.VisibleOfRemote(n); ok && slices.Contains(backingNames, vis) {
			t.Errorf("a segment is left twice: %s", n)
		}
	}
	if w.partition("t-0").isTieringOff() {
		return
	}
	// The volume still works, and local segments can be uploaded and evicted.
	for _, s := range w.partition("t-0").Segments() {
		if slices.Contains(backingNames, cleaned(w)) { // the broker must complete its swap first
			break
		}
		if b, err := w.content(d, s.Name()); s.State == Local && !s.Active && err == nil && bytes.Equal(b, w.logs[s.Start]) {
			w.do(w.upload("t-0", s.Start))
		}
	}
	wantOneOf(t, w, d, op.after(w))
	inOrder(more...)(w)
}

func wantOneOf(t *testing.T, w *world, d Dir, outcomes []outcome) {
	t.Helper()
	var why error
	for _, o := range outcomes {
		err := o.check(w, d)
		if err == nil {
			return
		}
		why = errors.Join(why, err)
	}
	t.Fatalf("none of the outcomes is allowed: %v; backing files %v", why, w.listBacking("t-0"))
}

func (o outcome) check(w *world, d Dir) error {
	all := outcome{}
	for start, log := range w.logs {
		all[name(start)] = log
	}
	if _, ok := o[first(w)]; !ok {
		delete(all, first(w)) // it was renamed before
	}
	maps.Copy(all, o)
	for n, want := range all {
		got, err := w.content(d, n)
		switch {
		case want == nil && isNotExist(err):
		case want == nil || err != nil || !bytes.Equal(got, want):
			return fmt.Errorf("%s: %d bytes, error %v, want %d", n, len(got), err, len(want))
		}
	}
	return nil
}

package accident

import (
	"fmt"
	"time"
)

// A violation is a promise that tierfs has broken.
type violation string

const (
	// lost: no command returns all records that the backup had.
	lost violation = "records are lost"
	// lostEnd is lost for only those records of the active segment that an election has discarded.
	lostEnd violation = "the end of the log is lost"
	// silent: a command lacks such records, and exits with 0.
	silent violation = "a command hides a loss"
	// startsLate is silent for `cat` without flags, if it lacks only the beginning of the log.
	startsLate violation = "cat begins after the log start"
	// readsDamage: a command stops at an upload that was corrupt, although the backup had those records.
	readsDamage violation = "a command prefers a damaged upload"
	// overclaimed: the status says that all committed records are in the store, and they are not.
	overclaimed violation = "the status claims too much"
	// wrong: a command returns a record that was never committed at its offset.
	wrong violation = "a command returns a wrong record"
	// discarded: the store lacks the good object of a segment that is still in the log.
	discarded violation = "the good object is gone"
	// unreported: an uploaded segment is damaged, or gone from the middle of its log, and the status does not say so.
	unreported violation = "damage is not reported"
	// unrepaired: `tierfs evict` has not brought back the bytes and the index of such a segment.
	unrepaired violation = "damage is not repaired"
	// grownIndex is unrepaired for an index that is longer than the original.
	grownIndex violation = "an index stays too long"
	// permanent: damage has even outlasted the eviction of all segments.
	permanent violation = "damage outlasts the eviction"
	// removedBatch: a repair that names no file has removed a batch of the log.
	removedBatch violation = "a batch of the log is removed"
	// revivedBatch: such a repair has brought back a batch that the broker had discarded.
	revivedBatch violation = "a discarded batch is back"
	// outdated: the store lacks the broker's newer version of a segment, or returns the older one.
	outdated violation = "the store has an outdated log"
	// refused: an action has failed that a plain file system accepts.
	refused violation = "the action has failed"
	// unmountable: the directory cannot be mounted, in spite of the repair that the error names.
	unmountable violation = "the directory cannot be mounted"
	// stalled: a mount has stopped uploading or deleting, and the status does not say so.
	stalled violation = "the mount has stalled"
	// falseAlarm: the status has a problem without an accident.
	falseAlarm violation = "a false alarm"
	// kept: the store keeps an object whose records the broker has ended.
	kept violation = "an object stays too long"
)

// report fails the test with one line, unless an exception or a known fault covers the violation.
func (w *world) report(v violation, format string, args ...any) {
	w.t.Helper()
	detail := fmt.Sprintf(format, args...)
	w.step("%s: %s", v, detail)

	if limit := limitOf(w.plan, v); limit != "" {
		w.result(fmt.Sprintf("%s, because %s", v, limit))
		return
	}
	if !w.isPinned(v) {
		w.t.Errorf("%s: %s: %s", w.plan, v, detail)
	}
}

// expect is [world.eventually] for a promise. It does not wait for one that an exception withdraws.
func (w *world) expect(promise violation, what string, done func() bool) bool {
	if limitOf(w.plan, promise) != "" {
		return done()
	}
	return w.eventually(what, done)
}

// stored is what the store had before an accident or a control.
type stored struct {
	segments map[segmentID][]byte // the uploaded ones
	indexes  map[segmentID][]byte // their offset indexes
	records  map[string][]record  // by partition; empty without the backup
	cleaned  map[string][]record  // those that the cleaner had removed by then
	at       time.Time            // selects a recovery point with these records
}

type segmentID struct {
	partition string
	base      uint64
}

func (id segmentID) String() string { return segmentName(id.partition, id.base, ".log") }

// awaitStored waits until the backup has all records, and describes the store. All sealed segments
// must be uploaded.
func (w *world) awaitStored() *stored {
	s := &stored{segments: map[segmentID][]byte{}, indexes: map[segmentID][]byte{}}
	for _, name := range []string{victim, bystander} {
		p := w.logs[name]
		for base := p.start; base+recordsPerSegment < p.end; base += recordsPerSegment {
			index, err := w.files.ReadFile(w.nodes[0].path(segmentName(name, base, ".index")))
			w.must(err)
			s.segments[segmentID{name, base}] = p.segment(base)
			s.indexes[segmentID{name, base}] = index
		}
	}
	if w.plan.backup != noBackup {
		w.awaitBackup(s)
	}
	return s
}

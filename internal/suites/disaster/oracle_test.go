package disaster

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

type gapPolicy string

const (
	refuseGaps     gapPolicy = "refuse"
	truncateAtGaps gapPolicy = "cut"
	keepGaps       gapPolicy = "keep"
)

// report is something that a command said about the offsets from..to of a partition.
type report struct {
	partition string
	from, to  uint64
	subject   subject
	notice    bool // it is expected in a healthy cluster
	loss      bool // it stops the partition unless a flag accepts it
	text      string
}

// subject is what a report says about its offsets.
type subject int

const (
	missingRecords subject = iota
	skippedRecords
	uncertainStart
	openTransaction
	otherSubject
)

// outcome is what a command said.
type outcome struct {
	failed  bool // it produced nothing
	err     error
	reports []report
}

func (o outcome) covers(partition string, offset uint64) bool {
	return o.mentions(missingRecords, partition, offset)
}

func (o outcome) mentions(s subject, partition string, offset uint64) bool {
	return slices.ContainsFunc(o.reports, func(r report) bool {
		return r.partition == partition && r.subject == s && r.from <= offset && offset <= r.to
	})
}

// findings returns the reports on a partition that are more than notices.
func (o outcome) findings(partition string) []report {
	return filter(o.reports, func(r report) bool { return r.partition == partition && !r.notice })
}

func (o outcome) String() string {
	var text strings.Builder
	if o.err != nil {
		fmt.Fprintf(&text, "\n            error: %v", o.err)
	}
	for _, r := range o.reports {
		fmt.Fprintf(&text, "\n            %s %d..%d (notice: %t): %s", r.partition, r.from, int64(r.to), r.notice, r.text)
	}
	return text.String()
}

// judge compares the result of one restore or plant with the true logs. It is created before the
// command runs.
type judge struct {
	outcome
	w            *world
	volume       *broker
	policy       gapPolicy
	takesOver    bool
	seeding      bool
	attaching    bool
	topicIDGiven bool

	ledger   ledger
	needed   map[string]bool // keys that a volume of the cluster names
	running  map[string]bool // by the names of volumes
	replicas []*replica      // of the volume, with something in the store that shows it
}

func (w *world) newJudge(volume *broker, policy gapPolicy) *judge {
	j := &judge{w: w, volume: volume, policy: policy, ledger: w.bucket.ledger(), needed: map[string]bool{}, running: map[string]bool{}}
	for _, b := range filter(w.brokers, func(b *broker) bool { return !b.clone && !b.replaced }) {
		j.running[b.name] = b != volume && b.mayBeRunning()
		for key := range b.needs {
			j.needed[key] = true
		}
	}
	j.replicas = filter(volume.sortedReplicas(), func(r *replica) bool {
		// An object shows it only by being newer than the manifests, which a moved bucket cannot tell.
		for key, file := range volume.needs {
			if o := j.ledger[key]; o != nil && o.exists() && path.Dir(file) == r.partition.name && w.prefix != movedPrefix {
				return true
			}
		}
		return j.hasManifest(r)
	})
	return j
}

func (j *judge) fault(p property, e *evidence, log *recoveredLog, format string, args ...any) {
	j.w.t.Helper()
	j.w.fault(p, "%s: %s; the true log is [%d,%d), the result %s", e.p.name, fmt.Sprintf(format, args...), e.p.start, e.p.tip.end(), log)
	if *verbose {
		j.w.t.Logf("known start %d (described: %t), agreed up to %d\n%s", e.start, e.described, e.agreed, j.ledger)
	}
}

func (j *judge) judgeRestore(into *broker, logs []*recoveredLog) {
	byPartition := map[*partition]*recoveredLog{}
	for _, log := range logs {
		if log.partition == nil {
			j.w.fault(wrongPartition, "%s has an unknown topic id: %q", log.name, log.files[topicFile])
			continue
		}
		byPartition[log.partition] = log
		e := j.collectEvidence(log.partition)
		if j.knownAsRemoved(log.partition) {
			j.fault(wrongPartition, e, log, "the newest manifest of %s was written without it", j.volume.name)
		}
		j.judgeContent(e, log)
		j.judgeCheckpoints(e, log, into)
	}
	for _, r := range j.replicas {
		if !r.partition.deleted {
			e := j.collectEvidence(r.partition)
			j.judgeCompleteness(e, byPartition[r.partition])
			j.judgeBound(e, byPartition[r.partition])
			if byPartition[r.partition] == nil && j.takesOver {
				j.volume.leftOut = append(j.volume.leftOut, e.usable...)
			}
		}
	}
}

// knownAsRemoved reports whether the volume had given up a partition before it wrote its newest
// manifest. The store's clock cannot order what happened in the same instant.
func (j *judge) knownAsRemoved(p *partition) bool {
	if r := j.volume.replicas[p.name]; r != nil && r.partition == p {
		return false
	}
	return len(j.ledger.all(func(o *object) bool {
		return o.writer == j.volume && o.volume != nil && o.exists() && o.time.After(j.volume.lastHad[p])
	})) > 0
}

func (j *judge) judgeSeed(p *partition, log *recoveredLog) {
	e := j.collectEvidence(p)
	switch {
	case log != nil && log.partition != p:
		if j.topicIDGiven || e.described {
			j.fault(wrongPartition, e, log, "it is of a deleted topic")
		}
	case log != nil:
		j.judgeContent(e, log)
		j.judgeCompleteness(e, log)
	case e.offered && (j.topicIDGiven || !p.recreated):
		// A refusal loses nothing, because Kafka then copies the partition, but it needs a reason.
		if reach := j.requiredEnd(e, func(*object) bool { return true }); reach > max(p.everDeleted(), e.beginning()) && !j.stranded(e) {
			j.fault(unusedCopy, e, nil, "the store has all of it up to %d", reach)
		}
	}
}

// judgeCompleteness checks that what is missing had to be missing, and was reported. log is nil if
// the partition was left out.
func (j *judge) judgeCompleteness(e *evidence, log *recoveredLog) {
	name, floor := e.p.name, e.p.everDeleted()
	j.judgeUnfinished(e, log)
	findings := j.findings(name)
	if len(findings) > 0 && !j.w.bucket.damaged && !e.misled && !j.stranded(e) {
		j.fault(falseFinding, e, log, "%s", findings[0].text)
	}
	if log == nil && slices.ContainsFunc(findings, func(r report) bool { return r.loss }) && j.policy == refuseGaps && (e.misled || j.stranded(e)) {
		return // the partition is stopped until a flag accepts the loss
	}
	// Kafka copies the end of a seeded log from a running replica. A restore cannot rely on that replica.
	required := func(o *object) bool { return !j.seeding || isShared(o.key) || !j.running[o.writer.name] }
	for offset, reach := max(floor, e.beginning()), j.requiredEnd(e, required); offset < reach; offset++ {
		if !log.has(offset) {
			j.fault(unusedCopy, e, log, "offset %d is missing, but the store has all up to %d", offset, reach)
			return
		}
	}
	for offset := floor; offset < e.agreed; offset++ {
		if log.has(offset) {
			continue
		}
		inside := log != nil && offset < log.end() && (offset >= log.first() || e.described)
		if inside && j.policy != keepGaps && len(log.batches()) > 0 {
			j.fault(unacceptedLoss, e, log, "offset %d is missing", offset)
			return
		}
		late := log != nil && offset < log.first() && !j.mentions(uncertainStart, name, offset)
		if (inside || late || j.knownToExist(e, offset)) && !j.covers(name, offset) && !j.failed {
			j.fault(silentLoss, e, log, "offset %d is missing", offset)
			return
		}
	}
	if j.policy == keepGaps {
		j.judgeKept(e, log, required)
	}
}

// requiredEnd is the offset up to which the log must be recovered. A seeded replica may leave the
// last segment to Kafka, because the producer snapshot that it needs at its end is stored with that
// one.
func (j *judge) requiredEnd(e *evidence, required func(*object) bool) uint64 {
	reach := e.reach(required)
	end := reach
	for _, o := range e.usable {
		if j.seeding && o.segment().end() >= reach {
			end = min(end, o.segment().base)
		}
	}
	return end
}

// judgeKept checks that no usable segment after a gap was left out.
func (j *judge) judgeKept(e *evidence, log *recoveredLog, required func(*object) bool) {
	if slices.ContainsFunc(j.reports, func(r report) bool { return r.partition == e.p.name && r.isUnfinished() }) {
		return // an earlier run without --gaps keep has restored the partition
	}
	for _, o := range filter(e.usable, required) {
		s := o.segment()
		overlaps := log != nil && slices.ContainsFunc(log.segments, func(r recoveredSegment) bool { return r.base < s.end() && s.base < r.end() })
		// After a segment that a running replica has yet to upload, Kafka copies the rest.
		awaited := slices.ContainsFunc(j.reports, func(r report) bool {
			return r.notice && r.subject == missingRecords && r.partition == e.p.name && r.from <= s.base
		}) &&
			j.replicaMayRun(e.p.name)
		if !overlaps && !awaited && s.end() > e.p.everDeleted() && s.end() <= e.agreed {
			j.fault(unusedCopy, e, log, "%s is left out", o.key)
			return
		}
	}
}

// replicaMayRun reports whether the store shows a partition on another volume that may be running.
func (j *judge) replicaMayRun(name string) bool {
	return len(j.ledger.all(func(o *object) bool { return o.exists() && j.running[o.writer.name] && o.describes(name) })) > 0
}

// stranded reports whether the store has or names records that no chain of usable segments reaches.
func (j *judge) stranded(e *evidence) bool {
	reach := e.reach(func(*object) bool { return true })
	return e.backedUp > reach || slices.ContainsFunc(e.named, func(s segment) bool { return s.end() > reach }) ||
		slices.ContainsFunc(e.stored, func(o *object) bool { return o.segment().end() > reach })
}

// knownToExist reports whether the store shows that the log had an offset.
func (j *judge) knownToExist(e *evidence, offset uint64) bool {
	if j.seeding { // the new replica fetches everything after its end
		return false
	}
	for _, o := range j.ledger {
		if o.volume != nil && o.writer == j.volume && o.exists() && o.state != nil && e.described {
			if r := o.state.replicas[e.p.name]; e.counts(r) && offset < r.tip.end() {
				return true // the high watermark
			}
		}
	}
	return slices.ContainsFunc(e.named, func(s segment) bool { return s.covers(offset) }) ||
		slices.ContainsFunc(e.usable, func(o *object) bool { return o.segment().covers(offset) })
}

func (l ledger) String() string {
	var text strings.Builder
	for _, o := range l.all(func(o *object) bool { return o.deletedBy == nil }) {
		fmt.Fprintf(&text, "%s by %s at %s %s", o.key, o.writer.name, o.time.Format("15:04:05"), o.damage)
		switch {
		case o.batches != nil:
			fmt.Fprintf(&text, " [%d,%d) epoch %d", o.segment().base, o.segment().end(), o.batches[len(o.batches)-1].epoch)
		case o.manifest != nil:
			fmt.Fprintf(&text, " %s %q %v", o.manifest.Path, o.manifest.Files[topicFile], parseEpochs(o.manifest.Files[epochFile]))
			for _, r := range o.manifest.Records {
				fmt.Fprintf(&text, " [%d,%d)", r.Start, r.End+1)
			}
		case o.kept != nil:
			m := o.kept
			fmt.Fprintf(&text, " %s %v, start %d, next %d, %+v", m.Manifest.Path, parseEpochs(m.Manifest.Files[epochFile]), m.LogStart, m.Manifest.Next, m.History)
			for _, r := range m.Manifest.Records {
				fmt.Fprintf(&text, " [%d,%d)", r.Start, r.End+1)
			}
		case o.index != nil:
			for _, p := range o.index.Entries() {
				fmt.Fprintf(&text, "\n    %+v", p)
			}
		case o.volume != nil:
			fmt.Fprintf(&text, " %v, starts %v, ends %v", o.volume.Partitions, parseOffsets(o.volume.Files[logStartFile]), parseOffsets(o.volume.Files[highWatermarkFile]))
		}
		text.WriteString("\n")
	}
	return text.String()
}

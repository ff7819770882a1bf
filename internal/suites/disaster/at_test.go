package disaster

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// emptyCluster is a target cluster that has one broker and accepts every topic.
type emptyCluster struct{ attach.Kafka }

func (emptyCluster) Describe(context.Context, []string) (*attach.Cluster, error) {
	return &attach.Cluster{ID: otherClusterID, Brokers: []attach.Broker{{Node: 1}}}, nil
}

func (emptyCluster) BrokerConfigs(context.Context, int32) (map[string]string, error) { return nil, nil }

func (emptyCluster) CreateTopics(context.Context, []*attachplan.Topic, bool) (attach.Creation, error) {
	return attach.Creation{}, nil
}

func (emptyCluster) LogDirs(context.Context, int32) (kafkaclient.LogDirs, error) {
	return kafkaclient.LogDirs{{}}, nil
}

// pastAttach is an attach of a topic's past, with its result.
type pastAttach struct {
	p              *partition
	at             time.Time // zero without --at
	includeRemoved bool
	acceptLoss     bool

	refusal error                 // why nothing was planned
	planned *attachplan.Partition // nil after a refusal
	point   *point                // the one that the plan has chosen; nil without --at
	log     *recoveredLog         // nil after a refusal, or if a damaged object is unreadable
}

func (r *pastAttach) String() string {
	text := fmt.Sprintf("attach %s (%s)", r.p.name, r.p.topicID)
	if !r.at.IsZero() {
		text += " --at " + r.at.Format(time.TimeOnly)
	}
	if r.includeRemoved {
		text += " --include-removed"
	}
	if r.acceptLoss {
		text += " --accept-loss"
	}
	return text
}

// newPastAttach chooses the flags of an attach. It returns nil if the partition has no point at the time,
// or if the attach would have to be repeated.
func (w *world) newPastAttach(p *partition) *pastAttach {
	if w.bucket.ledger().hasFalseNotice() {
		return nil
	}
	r := &pastAttach{p: p, includeRemoved: true, acceptLoss: w.chance(30)}
	if w.chance(30) {
		return r
	}
	r.includeRemoved = w.chance(15)
	had := filter(w.points, func(one *point) bool { return one.logs[p].tip != nil })
	if recent := filter(had, func(one *point) bool { return w.inPeriod(one.time) }); len(recent) > 0 && w.chance(80) {
		had = recent
	}
	if len(had) == 0 {
		return nil
	}
	r.at = pick(w, had).time.Add(pick(w, []time.Duration{0, time.Second, 20 * time.Second}))
	if w.pointBefore(r.at).logs[p].tip == nil {
		return nil
	}
	return r
}

// hasFalseNotice reports whether a volume has announced the deletion of an upload that has a
// reference. It does so if it is alone in its group, and withdraws the notice when it has checked.
func (l ledger) hasFalseNotice() bool {
	return len(l.all(func(o *object) bool {
		stem, _, _ := strings.Cut(o.key, ".")
		return strings.HasSuffix(o.key, ".doomed") && o.exists() && len(l.siblings(&object{key: stem + ".log"}, ".ref")) > 0
	})) > 0
}

// run generates the plan, and has a new mount build it. It uses a copy of the bucket, so that the
// attached topic keeps no object.
func (r *pastAttach) run(w *world) {
	original := w.bucket
	b := &broker{w: w, name: "target", node: 1, cluster: otherClusterID, prefix: w.prefix, shares: w.chance(70), clone: true}
	defer func() {
		b.stop(false)
		w.bucket = original
	}()
	w.bucket = original.fork()
	plan, err := r.generate(b)
	if err != nil {
		r.refusal = err
		w.note("%s: %v", r, err)
		return
	}
	r.planned = &plan.Topics[0].Partitions[0]
	if !r.at.IsZero() {
		r.point = w.pointBefore(plan.At)
	}
	w.note("%s: %d to before %d, at %s %q", r, r.planned.Start, r.planned.End, plan.At.Format(time.TimeOnly), r.planned.Findings)
	b.newDisk()
	b.start()
	w.scheduler.drain()
	w.requireBuilt(w.prepareAttach(b, plan))
	r.log = b.readAttached(r.p, r.planned)
}

func (r *pastAttach) generate(b *broker) (*attachplan.Plan, error) {
	w := b.w
	store := attach.Store{Store: b.store(), URL: location(w.prefix), Prefix: w.prefix, SharePrefix: w.prefix}
	selection := attach.Selection{
		Cluster: clusterID, Topics: []string{r.p.topic()}, TopicIDs: map[string]string{r.p.topic(): r.p.topicID},
		At: r.at, IncludeRemoved: r.includeRemoved,
	}
	if !r.at.IsZero() {
		selection.AtText = r.at.Format(time.RFC3339)
	}
	options := attach.Options{Source: store, Selection: selection, AcceptLoss: r.acceptLoss, SkipGroups: true, SkipACLs: true, ReplicationFactor: 1}
	options.SplitTransactions = true // these transactions do not span partitions, and the points do not wait for them
	proposal, err := attach.Generate(w.t.Context(), attach.Target{Kafka: emptyCluster{}, Stores: []attach.Store{store}}, options)
	if err != nil {
		return nil, err
	}
	if len(proposal.LeftOut) > 0 {
		return nil, errors.New(proposal.LeftOut[0].Text)
	}
	proposal.Plan.Shift = attachShift
	return proposal.Plan, nil
}

// names reports whether the plan has accepted a loss that begins at an offset.
func (r *pastAttach) names(offset uint64) bool {
	pattern := regexp.MustCompile(fmt.Sprintf(`(?i)offsets %d to \d+( are missing| cannot be used|$)|from offset %[1]d `, offset))
	return r.acceptLoss && (r.planned.Absent || slices.ContainsFunc(r.planned.Findings, pattern.MatchString))
}

// warnsOfTruncation reports whether the plan names a batch's offsets as possibly truncated.
func (r *pastAttach) warnsOfTruncation(b *batch) bool {
	return slices.ContainsFunc(r.planned.Findings, func(text string) bool {
		var from, to uint64
		_, err := fmt.Sscanf(text, "after an unclean election, some of the offsets %d to %d may be truncated records", &from, &to)
		return err == nil && from < b.next && b.next-1 <= to
	})
}

func (r *pastAttach) mentions(words string) bool {
	return slices.ContainsFunc(r.planned.Findings, func(text string) bool { return strings.Contains(text, words) })
}

// attachPastOfAny attaches the past of a topic, and judges the result.
func (w *world) attachPastOfAny() {
	r := w.newPastAttach(pick(w, w.partitions))
	if r == nil {
		return
	}
	w.settle()
	j := w.newJudge(&broker{}, refuseGaps)
	r.run(w)
	e := j.collectEvidence(r.p)
	if r.at.IsZero() {
		j.judgeRemoved(e, r)
	} else {
		j.judgeAt(e, r)
	}
	if r.log != nil && r.log.contiguous() && !w.t.Failed() {
		j.judgeTransactions(e, r.log)
	}
}

// judgeAt checks that an attach with --at has the true log of the point that it has chosen, and that
// it has chosen the last one if the store must have that.
func (j *judge) judgeAt(e *evidence, r *pastAttach) {
	last := j.w.pointBefore(r.at)
	l := last.logs[r.p]
	owed := !j.w.bucket.damaged && !e.misled && !l.offline && len(l.batches()) > 0 && r.p.tip.contains(l.tip) && j.w.owesAll(l.batches())
	if owed && r.p.forked { // the store may not show where an epoch began among removed records
		first := l.batches()[0]
		owed = first.epoch == l.epoch || first.removed.IsZero()
	}
	switch {
	case r.refusal != nil && owed && !r.includeRemoved:
		j.fault(lostHistory, e, nil, "%s: %v", r, r.refusal)
	case r.log == nil:
	case r.point.time.After(r.at) || (owed && r.point != last):
		j.fault(lostHistory, e, r.log, "%s has chosen the point of %s", r, r.point.time.Format(time.TimeOnly))
	default:
		j.judgePoint(e, r, r.point.logs[r.p], owed)
	}
}

// judgePoint compares an attached log with the true one at its point.
func (j *judge) judgePoint(e *evidence, r *pastAttach, l pointLog, owed bool) {
	start, end := uint64(r.planned.Start), uint64(r.planned.End)
	if l.offline {
		if end > start || len(r.planned.Findings) == 0 {
			j.fault(silentLoss, e, r.log, "%s: the point has no offsets", r)
		}
		return
	}
	var want []*batch
	if start < end {
		want = l.tip.before(end).since(start)
	}
	if len(r.p.incomplete) > 0 && r.mentions("restored with a gap there") { // see [judge.inheritsHoles]
		want = filter(want, func(b *batch) bool { return r.log.has(b.next - 1) })
	}
	// As in judgeRemoved, the plan may warn of removed records whose truncation the store does not show.
	mayDiffer := r.p.forked && consecutive(r.log.batches())
	certain := func(b *batch) bool { return !mayDiffer || b.base >= l.start || !r.warnsOfTruncation(b) }
	switch {
	case end > l.tip.end() || (start < l.start && !r.includeRemoved):
		j.fault(wrongRecords, e, r.log, "%s: the log was [%d,%d)", r, l.start, l.tip.end())
	case !slices.Equal(filter(r.log.batches(), certain), filter(want, certain)) && !e.misled:
		j.fault(wrongRecords, e, r.log, "%s has other batches than the log had", r)
	case owed && (start > l.start || end < l.tip.end()):
		j.fault(lostHistory, e, r.log, "%s: the log was [%d,%d)", r, l.start, l.tip.end())
	case start > l.start && !r.names(l.start), end < l.tip.end() && !r.names(end):
		j.fault(silentLoss, e, r.log, "%s: the log was [%d,%d)", r, l.start, l.tip.end())
	}
}

// consecutive reports whether each batch begins where the previous one ends, on any lineage.
func consecutive(batches []*batch) bool {
	for i := 1; i < len(batches); i++ {
		if batches[i].base != batches[i-1].next {
			return false
		}
	}
	return true
}

// judgeRemoved checks that an attach with --include-removed has only records of the true log, and all
// that the store must have.
func (j *judge) judgeRemoved(e *evidence, r *pastAttach) {
	w, all := j.w, r.p.tip.since(0)
	intact := !w.bucket.damaged && !e.misled
	if r.log == nil {
		if intact && w.isGapless(r.p) {
			j.fault(lostHistory, e, nil, "%s: %v", r, r.refusal)
		}
		return
	}
	for _, b := range r.log.batches() {
		if !r.p.tip.contains(b) && (!r.p.forked || (e.refuted(b) && !r.warnsOfTruncation(b))) {
			j.fault(wrongRecords, e, r.log, "%s: offset %d of epoch %d is not in the true log", r, b.base, b.epoch)
			return
		}
	}
	if len(r.log.batches()) > 0 && !r.log.contiguous() && !e.misled && len(r.planned.Findings) == 0 {
		j.fault(unacceptedLoss, e, r.log, "%s has a hole, or joins two lineages", r)
	}
	for _, b := range filter(all, w.owes) {
		accepted := b.base >= uint64(r.planned.End) && r.names(uint64(r.planned.End)) && !w.isGapless(r.p)
		if intact && !accepted && !r.log.has(b.base) {
			j.fault(lostHistory, e, r.log, "%s lacks offset %d", r, b.base)
			return
		}
	}
}

// isGapless reports whether the history of a partition must have no gap. A replica that was down
// removes its segments late, so they can outlast the following ones.
func (w *world) isGapless(p *partition) bool {
	all := p.tip.since(0)
	wasDown := slices.ContainsFunc(w.brokers, func(b *broker) bool { return !b.clone && !b.stopped.IsZero() })
	secured := !slices.ContainsFunc(all, func(b *batch) bool { return !b.secured })
	return len(all) > 0 && secured && !p.forked && (!wasDown || w.owesAll(all))
}

package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Store is the part of an object store that has a set of volumes.
type Store struct {
	Store               *bucket.Bucket
	URL                 string // with the prefix, as --from accepts it
	Prefix, SharePrefix string
}

func (s Store) catalog(ctx context.Context, scope catalog.Scope) (*catalog.Catalog, error) {
	return catalog.Open(ctx, catalog.Options{Store: s.Store, Prefix: s.Prefix, SharePrefix: s.SharePrefix, Scope: scope})
}

// bucket returns the URL without the prefix.
func (s Store) bucket() string {
	return strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(s.URL, s.Prefix), "?prefix="), "/")
}

// Target is the cluster that gets the topics.
type Target struct {
	Kafka Kafka
	// Stores are where the mounts of its brokers upload to, and write their confirmations.
	Stores []Store
	// Progress reports how far a step is. It is called from one goroutine at a time, and may be nil.
	Progress func(step string, done, total int64)
	// MountProgress reports each new state of a mount on another machine. It is like Progress.
	MountProgress func(mount, state string)
	// Resolve replaces [attachdir.Resolve] in a drill. It is called in parallel, and may be nil.
	Resolve func(context.Context, *catalog.Reader, time.Time) (attachdir.Range, error)
}

func (t Target) progress(step string, done, total int64) {
	if t.Progress != nil {
		t.Progress(step, done, total)
	}
}

// Options say what to attach, and how.
type Options struct {
	Source Store
	Selection
	// BootstrapServers and CommandConfig are recorded in the plan.
	BootstrapServers, CommandConfig string

	ReplicationFactor int               // 0 for that of the source
	TopicConfigs      map[string]string // override the saved settings of all topics
	// AcceptLoss attaches a topic although the store lacks some of its records. Each log then ends
	// before its first gap or conflict. It also turns [attachplan.Plan.Incomplete] into notes.
	AcceptLoss bool
	// AcceptRetention attaches a topic although its retention will delete attached records at once.
	AcceptRetention bool
	// SplitTransactions attaches all stored records, although a transaction may then be partial.
	SplitTransactions    bool
	SkipGroups, SkipACLs bool
	Scoped               Scoped

	// attached has the topics that an interrupted run has created. The recovery point must be
	// complete for them too.
	attached []*attachplan.Topic
	cut      time.Time // [attachplan.Plan.Cut] of that run
	before   time.Time // the time of the last recovery point that may be used, or zero
	dryRun   bool      // set by [Preview]
}

// Proposal is the result of [Generate].
type Proposal struct {
	// Plan has no topics if all selected topics are left out. It is then not a valid plan.
	Plan    *attachplan.Plan `json:"plan"`
	LeftOut []Problem        `json:"left_out,omitempty"`
	// Attached has the topics that an earlier run has created. Only [Preview] sets it and the rest.
	Attached []string   `json:"attached,omitempty"`
	Existing []Existing `json:"existing,omitempty"`
	Warnings []string   `json:"warnings,omitempty"` // about what may change before the real run

	// Superseded has the names of which an earlier cluster with the same id had another topic.
	Superseded []string `json:"-"`

	state     *clusterstate.State // the source's, or nil
	undecided time.Time           // of the plan's recovery point if that cannot decide a transaction, or zero
}

// Problem says why a topic is not attached, or not completely.
type Problem struct {
	Topic string `json:"topic"` // the name in the target cluster
	Text  string `json:"text"`
}

// generator is the state of one call of [Generate].
type generator struct {
	Options
	target  Target
	cluster *Cluster
	catalog *catalog.Catalog
	stored  *catalog.Completeness
	state   *clusterstate.State // nil if there is none
	point   *clusterstate.Point // that of --at, or nil; state is then the point's
	// replaced has [catalog.Extent.Replaced] for a point that is not complete, by partition name.
	replaced map[string]uint64
	topics   []catalog.Topic // all that the source has, selected or not
	earlier  bool            // state is that of an earlier cluster with the source's id
	minISR   int             // the default of the target's brokers; 0 if unknown

	intents []bucket.RealignIntent // of the source cluster

	brokers       []Broker            // those that get replicas
	brokerConfigs []map[string]string // of each broker of the target; nil if unknown
	topicDefaults map[string]string   // see [Creation.Defaults]

	plan       *attachplan.Plan
	drafts     []*draft
	leftOut    []Problem
	superseded []string            // see [Proposal.Superseded]
	rejected   []*candidate        // the sources of leftOut, unless the flags choose none
	remarks    map[remark][]string // the topics to which each applies
	undecided  time.Time           // see [Proposal]
	keepsAll   bool                // the topics have transactions, and are attached up to their orderly end
}

// remark is a line of the plan that may apply to several topics.
type remark struct {
	text      string
	shortfall bool
}

// draft is a topic while its plan is made.
type draft struct {
	attachplan.Topic
	source   *candidate
	logs     []resolved // by partition number
	problems []string   // why the topic is left out
	standIn  string     // the name under which a dry run validates a topic whose own name is taken

	topicOnly []string // inherited settings for which the target has no broker setting

	isProgress bool // see progress.go
}

// Generate makes a plan. It changes nothing in the store or in the cluster. A topic that cannot be
// attached as requested is left out, and does not stop the others.
func Generate(ctx context.Context, target Target, o Options) (*Proposal, error) {
	return generate(ctx, target, o, nil)
}

// generateOnce is [generate] for the newest complete recovery point that the options allow.
func generateOnce(ctx context.Context, target Target, o Options, done map[string]string) (*Proposal, error) {
	g := &generator{Options: o, target: target, remarks: map[remark][]string{}, topicDefaults: map[string]string{}}
	var err error
	g.cluster, err = target.Kafka.Describe(ctx, nil)
	if err != nil {
		return nil, err
	}
	if len(g.cluster.Brokers) == 0 {
		return nil, errors.New("the target cluster has no running broker")
	}
	g.plan = &attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Created: time.Now().UTC().Truncate(time.Millisecond),
		Source: attachplan.Source{Store: o.Source.URL, Prefix: o.Source.Prefix, SharePrefix: o.Source.SharePrefix},
		Target: attachplan.Target{Cluster: g.cluster.ID, BootstrapServers: o.BootstrapServers, CommandConfig: o.CommandConfig},
		Shift:  uint16(kafka.NewShift()), Until: o.Until.UTC(), Selection: o.Selection.String(),
	}
	g.plan.AcceptRetention = o.AcceptRetention
	g.plan.IncludeRemoved = o.IncludeRemoved
	for _, b := range g.cluster.Brokers {
		g.plan.Target.Brokers = append(g.plan.Target.Brokers, b.Node)
	}
	if err := g.selectTopics(ctx, done); err != nil {
		return nil, err
	}
	steps := []func(context.Context) error{g.chooseState, g.checkStateAge, g.applyRevocations, g.readLogs, g.checkBrokers, g.readIntents, g.configure, g.validate}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return nil, err
		}
		g.dropProblems()
	}
	for _, d := range g.drafts {
		g.plan.Topics = append(g.plan.Topics, d.Topic)
	}
	if err := g.planResumption(ctx); err != nil {
		return nil, err
	}
	if err := g.planACLs(ctx); err != nil {
		return nil, err
	}
	g.planQuotas()
	g.noteManagedSettings()
	if err := g.planJumps(ctx); err != nil {
		return nil, err
	}
	g.addRemarks()
	proposal := &Proposal{Plan: g.plan, LeftOut: g.leftOut, Superseded: g.superseded, state: g.state, undecided: g.undecided}
	if o.dryRun {
		err = g.examine(ctx, proposal)
	}
	return proposal, err
}

func (g *generator) note(format string, args ...any) {
	g.plan.Notes = append(g.plan.Notes, fmt.Sprintf(format, args...))
}

// acceptAdvice ends each line of [attachplan.Plan.Incomplete].
const acceptAdvice = "; --accept-loss accepts that"

// shortfall records something that the source had and that the plan cannot restore.
func (g *generator) shortfall(format string, args ...any) {
	if g.AcceptLoss {
		g.note(format, args...)
	} else {
		g.plan.Incomplete = append(g.plan.Incomplete, fmt.Sprintf(format, args...)+acceptAdvice)
	}
}

// remark adds a note about a topic. Topics with the same note share one line.
func (g *generator) remark(topic, format string, args ...any) {
	r := remark{text: fmt.Sprintf(format, args...)}
	g.remarks[r] = append(g.remarks[r], topic)
}

// topicShortfall is like remark for a shortfall.
func (g *generator) topicShortfall(topic, format string, args ...any) {
	r := remark{fmt.Sprintf(format, args...), !g.acceptsLoss(topic)}
	g.remarks[r] = append(g.remarks[r], topic)
}

// addRemarks adds the remarks to the plan, except for the topics that are left out.
func (g *generator) addRemarks() {
	byText := func(a, b remark) int { return strings.Compare(a.text, b.text) }
	for _, r := range slices.SortedFunc(maps.Keys(g.remarks), byText) {
		switch topics := slices.DeleteFunc(distinct(g.remarks[r]), g.isLeftOut); {
		case len(topics) == 0:
		case r.shortfall:
			g.shortfall("%s: %s", listSome(topics, ", "), r.text)
		default:
			g.note("%s: %s", listSome(topics, ", "), r.text)
		}
	}
}

// sources returns the source's topics of the drafts.
func (g *generator) sources() (topics []catalog.Topic) {
	for _, d := range g.drafts {
		topics = append(topics, d.source.Topic)
	}
	return topics
}

func (g *generator) isLeftOut(topic string) bool {
	return slices.ContainsFunc(g.leftOut, func(p Problem) bool { return p.Topic == topic })
}

// dropProblems leaves out the drafts that have a problem.
func (g *generator) dropProblems() {
	g.drafts = slices.DeleteFunc(g.drafts, func(d *draft) bool {
		for _, text := range d.problems {
			g.leftOut = append(g.leftOut, Problem{d.Name, text})
		}
		if len(d.problems) > 0 {
			g.rejected = append(g.rejected, d.source)
		}
		return len(d.problems) > 0
	})
}

// selectTopics makes a draft for each selected topic whose name in the target is not in done.
func (g *generator) selectTopics(ctx context.Context, done map[string]string) error {
	byName, err := g.readSource(ctx, done)
	if err != nil {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	var selected, deleted []string
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if !g.matches(name) || name == catalog.RemoteLogMetadata {
			continue
		}
		choices := byName[name]
		// If the target has the name, a client may have created the later topic by accident.
		if g.cluster.Topics[name] == nil && g.TopicIDs[name] == "" {
			choices = withoutSuperseded(choices)
		}
		c, err := g.choose(name, choices)
		if c == nil && err == nil {
			g.remark(name, "deleted, and attached only with --topic NAME")
			deleted = append(deleted, name)
			continue
		}
		if err == nil && g.skips(c) {
			g.remark(name, "tiering is off, so the topic is attached only with --topic NAME")
			continue
		}
		selected = append(selected, name)
		to := g.targetName(name)
		switch _, isDone := done[to]; {
		case isDone:
		case err != nil:
			g.leftOut = append(g.leftOut, Problem{to, err.Error()})
		case g.cluster.Topics[to] != nil:
			g.leftOut = append(g.leftOut, Problem{to, nameTaken(name)})
			g.rejected = append(g.rejected, c)
		default:
			g.drafts = append(g.drafts, &draft{Topic: attachplan.Topic{Name: to, SourceName: name, SourceID: c.ID}, source: c})
			if len(choices) < len(byName[name]) {
				g.remark(to, "an earlier cluster with the same id also had a topic of this name; --topic-id selects it")
				g.superseded = append(g.superseded, name)
			} else if g.TopicIDs[name] == "" && len(choices) > 1 {
				g.remark(to, "the store also has a deleted topic of this name, which may have later records; --topic-id selects it")
			}
		}
	}
	switch {
	case len(selected)+len(done) > 0:
		if err := g.checkPatterns(selected, slices.Collect(maps.Keys(byName))); err != nil {
			return fmt.Errorf("%s: %w", g.Source.URL, err)
		}
		return cmp.Or(g.checkNames(selected), g.checkScopes(selected))
	case len(deleted) > 0:
		return fmt.Errorf("%s: all matching topics are deleted (%s), and a pattern never selects a deleted topic; name one with --topic %s",
			g.Source.URL, listSome(deleted, ", "), deleted[0])
	default:
		return fmt.Errorf("%s: %w", g.Source.URL, g.noMatch(slices.Collect(maps.Keys(byName))))
	}
}

// readSource chooses the source cluster, loads its saved state, and returns its topics by name.
func (g *generator) readSource(ctx context.Context, done map[string]string) (_ map[string][]*candidate, err error) {
	wanted := slices.Clone(g.Topics)
	for _, t := range g.attached {
		if !g.matches(t.SourceName) { // the interrupted plan was edited
			wanted = append(wanted, t.SourceName)
		}
	}
	g.catalog, err = g.Source.catalog(ctx, catalog.OfTopics(wanted).KeepingOthers())
	if err != nil {
		return nil, err
	}
	topics, findings, err := g.catalog.Topics(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range findings {
		if f.Kind.Severity() == catalog.Notice {
			g.note("%s", f)
		} else { // an unreadable object may hide topics, records or a newer state
			g.shortfall("%s", f)
		}
	}
	topics = slices.DeleteFunc(topics, func(t catalog.Topic) bool { return t.Clone != nil })
	cluster, err := g.chooseCluster(topics, done, g.cluster.ID)
	if err != nil {
		return nil, err
	}
	g.plan.Source.Cluster = cluster
	topics, err = g.chooseConcurrent(ctx, topics)
	if err != nil {
		return nil, err
	}
	g.topics = topics
	g.stored, err = g.catalog.Completeness(ctx, cluster, g.Until)
	if err != nil {
		return nil, err
	}
	if g.AtText != "" {
		return g.returnToPoint(ctx, topics)
	}
	g.state, findings, err = g.catalog.ClusterState(ctx, cluster)
	switch {
	case err != nil:
		return nil, err
	case g.state == nil && len(findings) > 0 && !g.AcceptLoss:
		return nil, fmt.Errorf("%s; --accept-loss attaches the topics without their settings, group offsets and ACLs", findings[0])
	}
	return candidates(topics, cluster, g.state), nil
}

// chooseState decides from which incarnation of the source cluster the plan takes group offsets and
// ACLs: from the newest one that had a selected topic. Topics of the others are left out.
func (g *generator) chooseState(context.Context) error {
	if g.state == nil {
		if !g.SkipGroups || !g.SkipACLs {
			g.shortfall("the store has no saved cluster state (see kafka.bootstrap_servers), so no group offsets or ACLs are restored")
		}
		return nil
	}
	for i, one := range g.state.Incarnations() {
		if slices.ContainsFunc(g.drafts, func(d *draft) bool { return d.source.state == one }) {
			g.state = one
			g.earlier = i > 0
			break
		}
	}
	if g.earlier {
		g.note("a new cluster has the id %s; the topics are those of the earlier one", g.state.Cluster)
	}
	for _, d := range g.drafts {
		if d.source.state != nil && d.source.state != g.state {
			d.problems = append(d.problems, "the topic belongs to an earlier cluster with the same id; attach it separately with --topic "+d.SourceName)
		}
	}
	g.plan.Source.StateCaptured = g.state.Captured
	for _, f := range g.state.Failures {
		needsGroups := (f.Part == clusterstate.PartGroups || f.Part == clusterstate.PartShareGroups) && !g.SkipGroups
		needsACLs := f.Part == clusterstate.PartACLs && !g.SkipACLs
		needed := f.Part == clusterstate.PartTopics || needsGroups || needsACLs
		// The last captures before a disaster often fail in part, because the brokers stop one after another.
		if needed && g.state.Captured.Sub(f.Complete) > clusterstate.AnnouncedLoss(g.state.Interval) {
			g.shortfall("the saved cluster state is incomplete: %s", f)
		} else if f.Part != clusterstate.PartObject { // the catalog has reported that one
			g.note("the saved cluster state is incomplete: %s", f)
		}
	}
	return nil
}

// checkStateAge reports a state that the mounts have stopped reading while the brokers continued. With --at
// TIME, the age of the recovery point counts instead.
func (g *generator) checkStateAge(ctx context.Context) error {
	if g.state == nil || !g.At.IsZero() {
		return nil
	}
	points, err := g.catalog.Points(ctx, g.plan.Source.Cluster)
	if err != nil {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}

	read := g.state.LastRead(points)
	if g.stored.Lag(ctx, &clusterstate.Point{State: g.state, Ended: read}, time.Time{}, g.sources()) > 0 {
		g.shortfall("the settings, group offsets and ACLs were last read by %s, and the source continued for longer than the announced loss; "+
			"check them before the clients start, because a revoked grant or an old retention may be back", human.Time(read))
	}
	return nil
}

package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const (
	// pollInterval is the time between two checks of the cluster, and between two attempts.
	pollInterval = 250 * time.Millisecond
	// stallTimeout is how long a step may make no progress.
	stallTimeout = 2 * time.Minute
)

// errForeign describes a topic that has a name of the plan, but not its partitions or settings.
var errForeign = errors.New("the target cluster has a topic of this name that this plan did not create, as when a client " +
	"triggers auto.create.topics.enable; stop the clients, delete that topic, and prepare and execute the plan again")

// execution is the state of one call of [Execute].
type execution struct {
	Target
	plan      *attachplan.Plan
	confirmed confirmations
	flags     Options // of a run that resumes an earlier plan

	active  map[string]*attachplan.Topic // the topics that have not failed so far
	created map[string]bool              // by this execution
	// unsettled has the topics whose directories a broker may still be about to open. Removing such
	// a directory would leave a replica without its records.
	unsettled map[string]bool
	report    *Report
}

// Execute creates the topics of a plan over the directories that the mounts have confirmed. It then
// verifies all replicas, creates the ACLs and commits the group offsets. It can be repeated after
// any failure. A topic that fails is in the report, and does not stop the others.
func Execute(ctx context.Context, target Target, plan *attachplan.Plan) (*Report, error) {
	e := newExecution(target, plan)
	return e.report, e.run(ctx)
}

func newExecution(target Target, plan *attachplan.Plan) *execution {
	return &execution{
		Target: target, plan: plan, active: map[string]*attachplan.Topic{}, created: map[string]bool{}, unsettled: map[string]bool{},
		report: &Report{StateCaptured: plan.Source.StateCaptured, Problems: slices.Clone(plan.Incomplete), NotApplied: slices.Clone(plan.NotApplied)},
	}
}

func (e *execution) run(ctx context.Context) error {
	missing, err := e.survey(ctx, false)
	if err != nil {
		return err
	}
	return e.finish(ctx, missing)
}

// survey compares the plan with the cluster, and returns the topics to create. It changes nothing.
// With resume, it ignores all topics except those that the plan has created earlier.
func (e *execution) survey(ctx context.Context, resume bool) (missing []*attachplan.Topic, _ error) {
	cluster, err := e.Kafka.Describe(ctx, nil)
	if err != nil {
		return nil, err
	}
	if cluster.ID != e.plan.Target.Cluster {
		return nil, fmt.Errorf("the plan is for cluster %s, but the bootstrap servers belong to cluster %s", e.plan.Target.Cluster, cluster.ID)
	}
	if resume {
		if err := e.addCreated(ctx, cluster); err != nil {
			return nil, err
		}
	}
	e.confirmed, err = readConfirmations(ctx, e.Stores, e.plan)
	if err != nil {
		return nil, err
	}
	return e.classify(ctx, cluster, resume)
}

// finish creates the missing topics, and completes all topics that take part.
func (e *execution) finish(ctx context.Context, missing []*attachplan.Topic) error {
	if err := e.create(ctx, missing); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{e.verify, e.reconfirm, e.createACLs, e.commitGroups} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	for _, t := range e.activeTopics() {
		e.report.Topics = append(e.report.Topics, TopicResult{
			Name: t.Name, SourceName: t.SourceName, Plan: e.plan.ID, Existed: !e.created[t.Name], Partitions: Compare(t),
		})
	}
	if len(e.active) > 0 {
		e.report.Notes = slices.Concat(e.report.Notes, PointNotes(e.plan), e.plan.ManagedNotes)
	}
	e.report.conclude()
	return nil
}

// addCreated adds the plan's topics that the controller has created, but that the cluster's metadata
// does not show yet. A broker's metadata lags while it loads many logs, and the directories of such
// a topic must not be discarded.
func (e *execution) addCreated(ctx context.Context, cluster *Cluster) error {
	var unseen []*attachplan.Topic
	for i, t := range e.plan.Topics {
		if cluster.Topics[t.Name] == nil {
			unseen = append(unseen, &e.plan.Topics[i])
		}
	}
	response, err := e.createTopics(ctx, unseen, true)
	if err != nil {
		return fmt.Errorf("check which topics an earlier run has created: %w", err)
	}
	var created []string
	for name, why := range response.Failed {
		if errors.Is(why, ErrExists) {
			created = append(created, name)
		}
	}
	topics, err := e.awaitTopics(ctx, created)
	maps.Copy(cluster.Topics, topics)
	return err
}

// awaitTopics describes topics that the controller has, as soon as the brokers know them.
func (e *execution) awaitTopics(ctx context.Context, names []string) (topics map[string][]Replicas, err error) {
	if len(names) == 0 {
		return nil, nil
	}
	err = retry(ctx, func() error {
		cluster, err := e.Kafka.Describe(ctx, names)
		if err != nil {
			return err
		}
		if topics = cluster.Topics; len(topics) < len(names) {
			return fmt.Errorf("%w: the controller says that a topic exists, but the brokers do not know it", ErrTransient)
		}
		return nil
	})
	return topics, err
}

func (e *execution) attached(topic string) bool { return e.active[topic] != nil }

// activeTopics returns the topics that have not failed, by name.
func (e *execution) activeTopics() []*attachplan.Topic {
	return slices.SortedFunc(maps.Values(e.active), func(a, b *attachplan.Topic) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// fail gives up on a topic.
func (e *execution) fail(topic string, why error) {
	delete(e.active, topic)
	e.report.Failed = append(e.report.Failed, Problem{topic, human.OneLine(why)})
}

// classify decides which topics take part, and returns those that have to be created.
func (e *execution) classify(ctx context.Context, cluster *Cluster, resume bool) (missing []*attachplan.Topic, err error) {
	var existing []string
	for _, t := range e.plan.Topics {
		if cluster.Topics[t.Name] != nil {
			existing = append(existing, t.Name)
		}
	}
	configs, err := e.topicConfigs(ctx, existing)
	if err != nil {
		return nil, err
	}
	for i := range e.plan.Topics {
		t := &e.plan.Topics[i]
		partitions := cluster.Topics[t.Name]
		err := e.confirmed.check(t, partitions != nil)
		switch {
		case partitions != nil && err == nil && isPlanned(t, partitions, configs[t.Name]):
			e.active[t.Name] = t
			e.unsettled[t.Name] = true
			e.checkSettings(t, configs[t.Name])
		case resume:
		case partitions != nil && err != nil && isPlanned(t, partitions, configs[t.Name]):
			e.fail(t.Name, fmt.Errorf("the topic exists, and this plan is not known to have created it: %w", err))
		case partitions != nil:
			e.fail(t.Name, errForeign)
		case err != nil:
			e.fail(t.Name, err)
		default:
			if err := checkRunning(t, cluster); err != nil {
				e.fail(t.Name, err)
				continue
			}
			e.active[t.Name] = t
			missing = append(missing, t)
		}
	}
	return missing, nil
}

func (e *execution) topicConfigs(ctx context.Context, topics []string) (configs map[string]map[string]string, err error) {
	if len(topics) == 0 {
		return nil, nil
	}
	err = retry(ctx, func() (err error) {
		configs, err = e.Kafka.TopicConfigs(ctx, topics)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the settings of the existing topics: %w", err)
	}
	return configs, nil
}

// checkRunning fails if a broker of the topic is down. Its mount would take the directories back
// when the broker starts.
func checkRunning(t *attachplan.Topic, cluster *Cluster) error {
	for _, p := range t.Partitions {
		for _, node := range p.Replicas {
			if !slices.ContainsFunc(cluster.Brokers, func(b Broker) bool { return b.Node == node }) {
				return fmt.Errorf("broker %d is not running; start it, and prepare the plan on it again", node)
			}
		}
	}
	return nil
}

// create creates the topics that do not exist.
func (e *execution) create(ctx context.Context, topics []*attachplan.Topic) error {
	if err := e.pinLogDirs(ctx, topics); err != nil {
		return err
	}
	for _, t := range topics {
		e.unsettled[t.Name] = true
	}
	response, err := e.createTopics(ctx, topics, false)
	if err != nil {
		return fmt.Errorf("create the topics: %w", err)
	}
	var raced []string
	for _, t := range topics {
		switch why := response.Failed[t.Name]; {
		case errors.Is(why, ErrExists): // by another client, or by a request whose response was lost
			raced = append(raced, t.Name)
		case why != nil:
			delete(e.unsettled, t.Name)
			e.fail(t.Name, fmt.Errorf("the target cluster refuses the topic: %w", why))
			continue
		}
		e.created[t.Name] = true
	}
	return e.rejectForeign(ctx, raced)
}

// rejectForeign fails those of the topics that another client has created.
func (e *execution) rejectForeign(ctx context.Context, topics []string) error {
	partitions, err := e.awaitTopics(ctx, topics)
	if err != nil {
		return err
	}
	configs, err := e.topicConfigs(ctx, topics)
	if err != nil {
		return err
	}
	for _, name := range topics {
		if t := e.active[name]; isPlanned(t, partitions[name], configs[name]) {
			e.checkSettings(t, configs[name])
		} else {
			delete(e.unsettled, name)
			e.fail(name, errForeign)
		}
	}
	return nil
}

// pinLogDirs tells each broker with several log directories in which of them the prepared
// directories are. It would otherwise choose the emptiest one. It fails if Kafka would not use them.
func (e *execution) pinLogDirs(ctx context.Context, topics []*attachplan.Topic) error {
	wanted := map[int32]map[string][]Partition{} // by node id and log directory
	for _, entry := range entriesOf(topics) {
		for _, node := range entry.Partition.Replicas {
			if wanted[node] == nil {
				wanted[node] = map[string][]Partition{}
			}
			dir := e.confirmed.of(entry, node).logDir
			wanted[node][dir] = append(wanted[node][dir], partitionOf(entry))
		}
	}
	for _, node := range slices.Sorted(maps.Keys(wanted)) {
		if err := e.pinOnBroker(ctx, node, wanted[node]); err != nil {
			return err
		}
	}
	return nil
}

func (e *execution) pinOnBroker(ctx context.Context, node int32, wanted map[string][]Partition) error {
	dirs, err := e.Kafka.LogDirs(ctx, node)
	switch {
	case err != nil:
		return err
	case len(dirs.Usable()) == 0:
		return unusableError(node, dirs)
	case len(dirs) == 1 && len(wanted) == 1:
		return nil // the paths differ if the broker is in a container
	}
	for _, path := range slices.Sorted(maps.Keys(wanted)) {
		dir, known := dirs.Find(path)
		if !known {
			return fmt.Errorf("broker %d creates replicas in %s, but the plan was prepared in %s; "+
				"a broker with several log directories must use them under the paths of their mount points",
				node, strings.Join(dirs.Usable(), ", "), path)
		}
		if !dir.Usable() {
			return unusableError(node, dirs)
		}
		if err := e.Kafka.PinLogDir(ctx, node, path, wanted[path]); err != nil {
			return fmt.Errorf("assign the log directory %s of broker %d: %w", path, node, err)
		}
	}
	return nil
}

func entriesOf(topics []*attachplan.Topic) (entries []attachplan.Entry) {
	for _, t := range topics {
		for i := range t.Partitions {
			entries = append(entries, attachplan.Entry{Topic: t, Partition: &t.Partitions[i]})
		}
	}
	return entries
}

// retry calls do until it does not fail with [ErrTransient], for at most stallTimeout.
func retry(ctx context.Context, do func() error) error {
	for start := time.Now(); ; {
		err := do()
		if !errors.Is(err, ErrTransient) || time.Since(start) > stallTimeout {
			return err
		}
		if !clock.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

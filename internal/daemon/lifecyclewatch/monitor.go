package lifecyclewatch

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// CheckInterval is the time between two checks of the store's lifecycle rules.
	CheckInterval = 5 * time.Minute
	// compareInterval is the time between two comparisons of the known rules with the topics. They
	// need no requests.
	compareInterval = 10 * time.Second
	// partitionSample is the number of partitions whose oldest object a check looks at.
	partitionSample = 3
)

// Conn reports the outcome of the last request to the store; see storeconn.Conn.
type Conn interface {
	Reachable() error
	Failing() (since time.Time, err error)
}

// Risks has a mount's current risks, which restrict eviction.
type Risks interface {
	Report(status.Risk)
	Clear(code string)
	List() []status.Risk // marks those that the operator has accepted
}

// Monitor compares the store's lifecycle rules with the topics, and reports the rules that endanger
// the volume's objects. The caller sets all exported fields, and then calls [Monitor.Restore]. The
// other methods are safe for concurrent use.
type Monitor struct {
	Store     config.Store          // as at the mount
	Settings  func() *config.Config // as after the last reload
	Root      int                   // the backing directory
	Conn      Conn
	Tracker   *Tracker
	Keys      *keystore.Ring
	Volume    *volume.Volume
	Rules     *settings.Rules
	Connected bool // the settings name a Kafka broker
	Risks     Risks
	Log       *slog.Logger

	status atomic.Pointer[status.Lifecycle] // nil for a directory store

	mu        sync.Mutex // serializes the comparisons, and guards the fields below
	memory    SavedLoss  // of the current loss
	restoring bool       // memory is from an earlier daemon, and the startup scan has not ended
	saved     []byte     // the content of backing.LifecycleFile
	saveFails bool
}

// Status returns the result of the last comparison, or nil if there was none.
func (m *Monitor) Status() *status.Lifecycle { return m.status.Load() }

// Run reports the lifecycle rules that endanger the volume's objects, until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	if m.Store.Backend == "fs" {
		return
	}
	m.compare() // the status says "not checked" until the store has responded
	var checked time.Time
	for round := 0; ctx.Err() == nil; {
		if m.checkDue(time.Since(checked)) {
			m.refresh(ctx, round)
			checked = time.Now()
			round++
		}
		delay := compareInterval
		if m.Volume.Scanner.Remaining() > 0 {
			delay = time.Second // the startup scan is still finding topics
		}
		m.compare()
		select {
		case <-ctx.Done():
		case <-m.Tracker.Noticed():
		case <-time.After(delay):
		}
	}
}

// checkDue reports whether the next check is due. A check that met an outage is repeated sooner.
func (m *Monitor) checkDue(sinceLast time.Duration) bool {
	_, unread := m.Tracker.Rules(nil)
	recovered := objstore.Retryable(unread) && m.Conn.Reachable() == nil
	retryDue := recovered && sinceLast >= time.Minute
	return sinceLast >= CheckInterval || retryDue
}

// Recheck checks the rules at once, so that a reload shows the effect of a fix.
func (m *Monitor) Recheck(ctx context.Context) {
	_, outage := m.Conn.Failing()
	if m.Store.Backend == "fs" || outage != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, compareInterval)
	defer cancel()
	m.refresh(ctx, 0)
	m.forgetAccepted()
	m.compare()
}

// sampleKeys returns the keys of the owner object and of the oldest segments of a few partitions,
// which a rule reaches first. Successive rounds choose other partitions.
func (m *Monitor) sampleKeys(round int) []string {
	keys := []string{bucket.OwnerKey(m.Store.Prefix, m.Volume.Owner.Identity().Name)}
	partitions := m.Volume.Table.Partitions()
	registry := m.Volume.Sweeper.View().Registry()
	for i := 0; i < len(partitions) && len(keys) <= partitionSample; i++ {
		all := partitions[(round*partitionSample+i)%len(partitions)].Segments()
		oldest := slices.IndexFunc(all, func(s volume.Segment) bool { return s.CountsAsUploaded() && !s.Empty })
		if oldest < 0 {
			continue
		}
		rec := all[oldest].Record
		if partition, ok := registry[rec.Incarnation]; ok {
			keys = append(keys, partition.Key(rec, bucket.LogSuffix))
		}
	}
	return keys
}

// keyDir returns the directory of the key objects, and whether the volume has encryption keys.
func (m *Monitor) keyDir() (dir string, used bool) {
	return bucket.JoinKey(m.Store.Prefix, keystore.Dir), len(m.Keys.Names()) > 0
}

// refresh requests the rules from the store.
func (m *Monitor) refresh(ctx context.Context, round int) {
	m.Tracker.Refresh(ctx, m.sampleKeys(round))
	dir, used := m.keyDir()
	if used {
		m.Tracker.RefreshKeys(ctx, dir)
	}
}

// compare compares the known rules with the topics and the encryption keys, and updates the
// risks, the status and the saved state.
func (m *Monitor) compare() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.restoring = m.restoring && m.Volume.Scanner.Remaining() > 0

	c := m.Settings()
	dirs := append(m.Volume.Sweeper.View().Dirs(), bucket.JoinKey(settings.SharePrefix(c), bucket.SharedDir))
	rules, unread := m.Tracker.Rules(dirs)
	in := facts{rules: rules, history: c.Retention.DeleteGrace.Std(), connected: m.Connected}
	if c.Backup.Enabled {
		in.history += c.Backup.KeepDeleted.Std()
	}
	keyDir, used := m.keyDir()
	if used {
		in.keyDir, in.keyRules = keyDir, m.Tracker.KeyRules(keyDir)
	}
	if len(rules) > 0 {
		in.topics = m.uploadedTopics()
	}
	if m.restoring {
		in.unscanned = &Topic{Retention: m.memory.Retention, Known: m.memory.Retention > 0}
	}

	loss, suspect, memory := in.evaluate(time.Now())
	for _, risk := range []status.Risk{loss, suspect} {
		if risk.Problem == "" {
			m.Risks.Clear(risk.Code)
		} else {
			m.Risks.Report(risk)
		}
	}

	if !m.restoring { // an incomplete list of topics must not replace the saved one
		memory.Evidence = m.Tracker.Evidence(append(dirs, keyDir))
		m.save(memory)
	}

	status := &status.Lifecycle{}
	if unread != nil {
		status.NotChecked = unread.Error()
	}
	for _, r := range slices.Concat(rules, in.keyRules) {
		status.Rules = append(status.Rules, r.String())
	}
	status.Rules = slices.Compact(slices.Sorted(slices.Values(status.Rules)))
	m.status.Store(status)
}

// uploadedTopics returns the topics whose segments are uploaded or evicted, and those that are known
// only from a saved loss. The caller holds m.mu.
func (m *Monitor) uploadedTopics() []Topic {
	topics := map[Topic]bool{}
	for _, p := range m.Volume.Table.Partitions() {
		name := p.Name().Topic
		retention, known := m.Rules.TotalRetention(name, p.TopicID())
		topic := m.memory.ApplyTo(Topic{Name: name, Retention: retention, Known: known})
		remembered := topic.Known && !known
		if !remembered && (p.Reason() != "" || !settings.Retention(m.Settings(), name).Tiered) {
			remote, _ := p.Survey()
			if remote.Segments == 0 {
				continue
			}
		}
		topic.History = keptAfterRemoval(m.Settings(), name, p.Compacted())
		topics[topic] = true
	}
	return slices.Collect(maps.Keys(topics))
}

package daemon

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/lifecycle"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

const (
	// lifecycleInterval is the time between two checks of the store's lifecycle rules.
	lifecycleInterval = 5 * time.Minute
	// compareInterval is the time between two comparisons of the known rules with the topics. They
	// need no requests.
	compareInterval = 10 * time.Second
	// lifecycleSample is the number of partitions whose oldest object a check looks at.
	lifecycleSample = 3
)

// lifecycleMonitor compares the store's lifecycle rules with the topics, and reports the rules that
// endanger the volume's objects.
type lifecycleMonitor struct {
	settings  *liveSettings
	root      int // the backing directory
	conn      *storeconn.Conn
	volume    *tier.Volume
	rules     *settings.Rules
	connected bool // the settings name a Kafka broker
	risks     *riskTracker
	log       *slog.Logger

	status atomic.Pointer[admin.Lifecycle] // nil for a directory store

	mu        sync.Mutex          // serializes the comparisons, and guards the fields below
	memory    lifecycle.SavedLoss // of the current loss
	restoring bool                // memory is from an earlier daemon, and the startup scan has not ended
	saved     []byte              // the content of backing.LifecycleFile
	saveFails bool
}

// run reports the lifecycle rules that endanger the volume's objects, until ctx ends.
func (l *lifecycleMonitor) run(ctx context.Context) {
	if l.settings.initial.Store.Backend == "fs" {
		return
	}
	l.compare() // the status says "not checked" until the store has responded
	var checked time.Time
	for round := 0; ctx.Err() == nil; {
		if l.checkDue(time.Since(checked)) {
			l.refresh(ctx, round)
			checked = time.Now()
			round++
		}
		delay := compareInterval
		if l.volume.Unread() > 0 {
			delay = time.Second // the startup scan is still finding topics
		}
		l.compare()
		select {
		case <-ctx.Done():
		case <-l.conn.Lifecycle.Noticed():
		case <-time.After(delay):
		}
	}
}

// checkDue reports whether the next check is due. A check that met an outage is repeated sooner.
func (l *lifecycleMonitor) checkDue(sinceLast time.Duration) bool {
	_, unread := l.conn.Lifecycle.Rules(nil)
	recovered := objstore.Retryable(unread) && l.conn.Reachable() == nil
	retryDue := recovered && sinceLast >= time.Minute
	return sinceLast >= lifecycleInterval || retryDue
}

// recheck checks the rules at once, so that a reload shows the effect of a fix.
func (l *lifecycleMonitor) recheck(ctx context.Context) {
	_, outage := l.conn.Failing()
	if l.settings.initial.Store.Backend == "fs" || outage != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, compareInterval)
	defer cancel()
	l.refresh(ctx, 0)
	l.forgetAccepted()
	l.compare()
}

// sampleKeys returns the keys of the owner object and of the oldest segments of a few partitions,
// which a rule reaches first. Successive rounds choose other partitions.
func (l *lifecycleMonitor) sampleKeys(round int) []string {
	keys := []string{storefmt.OwnerKey(l.settings.initial.Store.Prefix, l.volume.Identity().Name)}
	partitions := l.volume.Partitions()
	registry := l.volume.Parts().Sweeper.View().Registry()
	for i := 0; i < len(partitions) && len(keys) <= lifecycleSample; i++ {
		segments := partitions[(round*lifecycleSample+i)%len(partitions)].Segments()
		oldest := slices.IndexFunc(segments, func(s tier.Segment) bool { return s.CountsAsUploaded() && !s.Empty })
		if oldest < 0 {
			continue
		}
		rec := segments[oldest].Record
		if partition, ok := registry[rec.Incarnation]; ok {
			keys = append(keys, partition.Key(rec, storefmt.LogSuffix))
		}
	}
	return keys
}

// keyDir returns the directory of the key objects, and whether the volume has encryption keys.
func (l *lifecycleMonitor) keyDir() (dir string, used bool) {
	return storefmt.JoinKey(l.settings.initial.Store.Prefix, keystore.Dir), len(l.conn.Keys.Names()) > 0
}

// refresh requests the rules from the store.
func (l *lifecycleMonitor) refresh(ctx context.Context, round int) {
	l.conn.Lifecycle.Refresh(ctx, l.sampleKeys(round))
	dir, used := l.keyDir()
	if used {
		l.conn.Lifecycle.RefreshKeys(ctx, dir)
	}
}

// compare compares the known rules with the topics and the encryption keys, and updates the
// risks, the status and the saved state.
func (l *lifecycleMonitor) compare() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restoring = l.restoring && l.volume.Unread() > 0
	c := l.settings.current()
	dirs := append(l.volume.Parts().Sweeper.View().Dirs(), storefmt.JoinKey(settings.SharePrefix(c), sharekey.Dir))
	rules, unread := l.conn.Lifecycle.Rules(dirs)
	in := lifecycleFacts{rules: rules, history: c.Retention.DeleteGrace.Std(), connected: l.connected}
	if c.Backup.Enabled {
		in.history += c.Backup.KeepDeleted.Std()
	}
	keyDir, used := l.keyDir()
	if used {
		in.keyDir, in.keyRules = keyDir, l.conn.Lifecycle.KeyRules(keyDir)
	}
	if len(rules) > 0 {
		in.topics = l.uploadedTopics()
	}
	if l.restoring {
		in.unscanned = &lifecycle.Topic{Retention: l.memory.Retention, Known: l.memory.Retention > 0}
	}
	loss, suspect, memory := in.evaluate(time.Now())
	for _, risk := range []admin.Risk{loss, suspect} {
		if risk.Problem == "" {
			l.risks.clear(risk.Code)
		} else {
			l.risks.report(risk)
		}
	}
	if !l.restoring { // an incomplete list of topics must not replace the saved one
		memory.Evidence = l.conn.Lifecycle.Evidence(append(dirs, keyDir))
		l.save(memory)
	}
	status := &admin.Lifecycle{NotChecked: message(unread)}
	for _, r := range slices.Concat(rules, in.keyRules) {
		status.Rules = append(status.Rules, r.String())
	}
	status.Rules = slices.Compact(slices.Sorted(slices.Values(status.Rules)))
	l.status.Store(status)
}

// uploadedTopics returns the topics whose segments are uploaded or evicted, and those that are known
// only from a saved loss. The caller holds l.mu.
func (l *lifecycleMonitor) uploadedTopics() []lifecycle.Topic {
	topics := map[lifecycle.Topic]bool{}
	for _, p := range l.volume.Partitions() {
		name := p.Name().Topic
		retention, known := l.rules.TotalRetention(name, p.TopicID())
		topic := l.memory.ApplyTo(lifecycle.Topic{Name: name, Retention: retention, Known: known})
		remembered := topic.Known && !known
		if !remembered && (p.Reason() != "" || !l.settings.retention(name).Tiered) {
			remote, _ := p.Survey()
			if remote.Segments == 0 {
				continue
			}
		}
		topic.History = keptAfterRemoval(l.settings.current(), name, p.Compacted())
		topics[topic] = true
	}
	return slices.Collect(maps.Keys(topics))
}

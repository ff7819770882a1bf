package daemon

import (
	"context"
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
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

const (
	// lifecycleInterval is the time between two checks of the store's lifecycle rules.
	lifecycleInterval = 5 * time.Minute
	// judgeInterval is the time between two comparisons of the known rules with the topics. They
	// need no requests.
	judgeInterval = 10 * time.Second
	// lifecycleSample is the number of partitions whose oldest object a check looks at.
	lifecycleSample = 3
)

// lifecycleState is the result of the last comparison of the lifecycle rules with the topics.
type lifecycleState struct {
	status atomic.Pointer[admin.Lifecycle] // nil for a directory store

	judging   sync.Mutex       // serializes the comparisons, and guards the fields below
	memory    lifecycle.Memory // of the current loss
	restoring bool             // memory is from an earlier daemon, and the startup scan has not ended
	saved     []byte           // the content of backing.LifecycleFile
	saveFails bool
}

// watchLifecycle reports the lifecycle rules that endanger the volume's objects, until ctx ends.
func (d *daemon) watchLifecycle(ctx context.Context) {
	if d.cfg.Store.Backend == "fs" {
		return
	}
	d.judgeLifecycle() // the status says "not checked" until the store has responded
	var checked time.Time
	for round := 0; ctx.Err() == nil; {
		if d.lifecycleDue(time.Since(checked)) {
			d.refreshLifecycle(ctx, round)
			checked = time.Now()
			round++
		}
		pause := judgeInterval
		if d.volume.Unread() > 0 {
			pause = time.Second // the startup scan is still finding topics
		}
		d.judgeLifecycle()
		select {
		case <-ctx.Done():
		case <-d.conn.Lifecycle.Noticed():
		case <-time.After(pause):
		}
	}
}

// lifecycleDue reports whether the next check is due. A check that met an outage is repeated sooner.
func (d *daemon) lifecycleDue(sinceLast time.Duration) bool {
	_, unread := d.conn.Lifecycle.Rules(nil)
	recovered := objstore.Retryable(unread) && d.conn.Reachable() == nil
	return sinceLast >= lifecycleInterval || recovered && sinceLast >= time.Minute
}

// recheckLifecycle checks the rules at once, so that a reload shows the effect of a fix.
func (d *daemon) recheckLifecycle(ctx context.Context) {
	_, outage := d.conn.Failing()
	if d.cfg.Store.Backend == "fs" || outage != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, judgeInterval)
	defer cancel()
	d.refreshLifecycle(ctx, 0)
	d.forgetAcceptedLifecycle()
	d.judgeLifecycle()
}

// sampleKeys returns the keys of the owner object and of the oldest segments of a few partitions,
// which a rule reaches first. Successive rounds choose other partitions.
func (d *daemon) sampleKeys(round int) []string {
	keys := []string{storefmt.OwnerKey(d.cfg.Store.Prefix, d.volume.Identity().Name)}
	partitions := d.volume.Partitions()
	registry := d.volume.Stored().Registry()
	for i := 0; i < len(partitions) && len(keys) <= lifecycleSample; i++ {
		segments := partitions[(round*lifecycleSample+i)%len(partitions)].Segments()
		oldest := slices.IndexFunc(segments, func(s tier.Segment) bool { return s.Held() && !s.Empty })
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
func (d *daemon) keyDir() (dir string, used bool) {
	return storefmt.JoinKey(d.cfg.Store.Prefix, keystore.Dir), len(d.conn.Keys.Names()) > 0
}

// refreshLifecycle requests the rules from the store.
func (d *daemon) refreshLifecycle(ctx context.Context, round int) {
	d.conn.Lifecycle.Refresh(ctx, d.sampleKeys(round))
	dir, used := d.keyDir()
	if used {
		d.conn.Lifecycle.RefreshKeys(ctx, dir)
	}
}

// judgeLifecycle compares the known rules with the topics and the encryption keys, and updates the
// risks, the status and the saved state.
func (d *daemon) judgeLifecycle() {
	s := &d.lifecycle
	s.judging.Lock()
	defer s.judging.Unlock()
	s.restoring = s.restoring && d.volume.Unread() > 0
	c := d.settings()
	dirs := append(d.volume.Stored().Dirs(), storefmt.JoinKey(settings.SharePrefix(c), sharekey.Dir))
	rules, unread := d.conn.Lifecycle.Rules(dirs)
	in := lifecycleFacts{rules: rules, history: c.Retention.DeleteGrace.Std(), connected: d.kafka != nil}
	if c.Backup.Enabled {
		in.history += c.Backup.KeepDeleted.Std()
	}
	keyDir, used := d.keyDir()
	if used {
		in.keyDir, in.keyRules = keyDir, d.conn.Lifecycle.KeyRules(keyDir)
	}
	if len(rules) > 0 {
		in.topics = d.uploadedTopics()
	}
	if s.restoring {
		in.unscanned = &lifecycle.Topic{Retention: s.memory.Retention, Known: s.memory.Retention > 0}
	}
	loss, doubt, memory := in.judge(time.Now())
	for _, risk := range []admin.Risk{loss, doubt} {
		if risk.Problem == "" {
			d.clearRisk(risk.Code)
		} else {
			d.reportRisk(risk)
		}
	}
	if !s.restoring { // an incomplete list of topics must not replace the saved one
		memory.Evidence = d.conn.Lifecycle.Evidence(append(dirs, keyDir))
		d.saveLifecycle(memory)
	}
	status := &admin.Lifecycle{NotChecked: message(unread)}
	for _, r := range slices.Concat(rules, in.keyRules) {
		status.Rules = append(status.Rules, r.String())
	}
	status.Rules = slices.Compact(slices.Sorted(slices.Values(status.Rules)))
	s.status.Store(status)
}

// uploadedTopics returns the topics whose segments are uploaded or evicted, and those that are known
// only from a saved loss. The caller holds d.lifecycle.judging.
func (d *daemon) uploadedTopics() []lifecycle.Topic {
	topics := map[lifecycle.Topic]bool{}
	for _, p := range d.volume.Partitions() {
		name := p.Name().Topic
		retention, known := d.rules.TotalRetention(name, p.TopicID())
		topic := d.lifecycle.memory.Recall(lifecycle.Topic{Name: name, Retention: retention, Known: known})
		recalled := topic.Known && !known
		if !recalled && (p.Reason() != "" || !d.rule(name).Tiered) {
			remote, _ := p.Survey()
			if remote.Segments == 0 {
				continue
			}
		}
		topics[topic] = true
	}
	return slices.Collect(maps.Keys(topics))
}

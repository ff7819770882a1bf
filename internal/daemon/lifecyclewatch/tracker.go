package lifecyclewatch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// readTimeout limits the request for the bucket's rules.
const readTimeout = 10 * time.Second

// errNotRead is the reason that the status shows until the first request for the rules has ended.
var errNotRead = errors.New("not asked yet")

// Tracker tracks the lifecycle rules that apply to a mount's objects. Its methods are safe for
// concurrent use.
//
// An announcement does not say which other keys its rule matches, so the rule counts for all of
// them. Tracker keeps one key as a sample of each such rule, and drops the rule when the store no
// longer announces it for that key.
type Tracker struct {
	bare    objstore.Store
	backend func() objstore.Store
	noticed chan struct{}

	mu          sync.Mutex // guards the fields below
	read        []objstore.LifecycleRule
	unread      error // why the bucket's rules could not be read, or nil
	ruleSamples map[ruleID]ruleSample
	ofKeys      []objstore.LifecycleRule // what the responses for key objects have shown
}

// ruleID identifies an announced rule.
type ruleID struct {
	name     string
	archived bool
}

type ruleSample struct {
	key  string
	rule objstore.LifecycleRule
}

// NewTracker returns a tracker for a store without decorators. backend returns the current client
// of the service behind that store, or nil while there is none.
func NewTracker(bare objstore.Store, backend func() objstore.Store) *Tracker {
	return &Tracker{
		bare: bare, backend: backend,
		noticed: make(chan struct{}, 1), unread: errNotRead, ruleSamples: map[ruleID]ruleSample{},
	}
}

// Noticed receives a value when a response to any request has announced a new or shorter rule.
func (t *Tracker) Noticed() <-chan struct{} { return t.noticed }

// Observe records the rule that a response for key has announced. r is nil if there was none.
func (t *Tracker) Observe(key string, r *objstore.LifecycleRule) {
	if r == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	kind := ruleID{r.Name, r.Done}
	if w, known := t.ruleSamples[kind]; known && w.rule.After <= r.After {
		return
	}
	t.ruleSamples[kind] = ruleSample{key, *r}
	select {
	case t.noticed <- struct{}{}:
	default:
	}
}

// Refresh reads the bucket's rules, and sends a HEAD for each rule's key and for each key of
// sample, which must be objects that are still needed. A failed request ends no rule.
func (t *Tracker) Refresh(ctx context.Context, sample []string) {
	t.readRules(ctx)
	t.mu.Lock()
	before := maps.Clone(t.ruleSamples)
	t.mu.Unlock()
	keys := slices.Clone(sample)
	for _, w := range before {
		keys = append(keys, w.key)
	}
	found := map[ruleID]ruleSample{}
	failed := map[string]bool{}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		rules, err := t.head(ctx, key)
		failed[key] = err != nil && !errors.Is(err, objstore.ErrNotFound)
		for _, r := range rules {
			kind := ruleID{r.Name, r.Done}
			if w, known := found[kind]; !known || r.After < w.rule.After {
				found[kind] = ruleSample{key, r}
			}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.ruleSamples, func(kind ruleID, w ruleSample) bool { return before[kind] == w && !failed[w.key] })
	maps.Copy(found, t.ruleSamples) // those that were noticed meanwhile, or could not be checked
	t.ruleSamples = found
}

// head returns the rules that the response for an object shows.
func (t *Tracker) head(ctx context.Context, key string) (rules []objstore.LifecycleRule, err error) {
	info, err := objstore.WithDeadline(t.bare, objstore.DeadlineOptions{}).Head(ctx, key)
	if info.Expiration != nil {
		rules = append(rules, *info.Expiration)
	}
	if info.Archived {
		rules = append(rules, objstore.LifecycleRule{Archive: true, Done: true})
	}
	return rules, err
}

func (t *Tracker) readRules(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var rules []objstore.LifecycleRule
	err := errNotRead
	if reader, ok := t.backend().(objstore.LifecycleReader); ok {
		rules, err = reader.LifecycleRules(ctx)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unread = err
	if err == nil {
		t.read = nil
	}
	for _, r := range rules { // after an error they are incomplete, and end no earlier rule
		if !slices.Contains(t.read, r) {
			t.read = append(t.read, r)
		}
	}
}

// ForgetUnreadable drops the rules that were read earlier, if the store now refuses the request.
func (t *Tracker) ForgetUnreadable() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if errors.Is(t.unread, objstore.ErrAuth) || errors.Is(t.unread, objstore.ErrUnsupported) {
		t.read = nil
	}
}

// Evidence returns what is known about the directories dirs, for [Tracker.Restore].
func (t *Tracker) Evidence(dirs []string) Evidence {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := Evidence{Read: t.readFor(dirs), OfKeys: t.ofKeys}
	for _, w := range t.ruleSamples {
		e.Observed = append(e.Observed, ObservedRule{Key: w.key, Rule: w.rule})
	}
	slices.SortFunc(e.Observed, func(a, b ObservedRule) int {
		return strings.Compare(a.Rule.String(), b.Rule.String())
	})
	return e
}

// Restore adopts the evidence of an earlier daemon. It must precede the first Refresh.
func (t *Tracker) Restore(e Evidence) {
	for _, w := range e.Observed {
		t.Observe(w.Key, &w.Rule)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.read, t.ofKeys = e.Read, e.OfKeys
}

// readFor returns the bucket's rules that match keys in any of dirs. The caller holds t.mu.
func (t *Tracker) readFor(dirs []string) []objstore.LifecycleRule {
	return slices.DeleteFunc(slices.Clone(t.read), func(r objstore.LifecycleRule) bool {
		return !slices.ContainsFunc(dirs, r.Touches)
	})
}

// Rules returns the known rules that match keys in any of the directories dirs. If the bucket's
// rules could not be read, unread says why, and there may be further rules.
func (t *Tracker) Rules(dirs []string) (rules []objstore.LifecycleRule, unread error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rules = t.readFor(dirs)
	for _, w := range t.ruleSamples {
		// For a rule with a date, an announcement only has the age of one object at that date.
		isDated := func(r objstore.LifecycleRule) bool { return r.Name == w.rule.Name && !r.Archive && !r.Date.IsZero() }
		if w.rule.Done || !slices.ContainsFunc(rules, isDated) {
			rules = append(rules, w.rule)
		}
	}
	slices.SortFunc(rules, func(a, b objstore.LifecycleRule) int { return strings.Compare(a.String(), b.String()) })
	return rules, t.unread
}

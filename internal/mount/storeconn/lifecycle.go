package storeconn

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/base/lifecycle"
	"github.com/tierfs/tierfs/objstore"
)

// lifecycleTimeout limits the request for the bucket's rules.
const lifecycleTimeout = 10 * time.Second

// Lifecycle tracks the lifecycle rules that apply to a mount's objects. Its methods are safe for
// concurrent use.
//
// An announcement does not say which other keys its rule matches, so the rule counts for all of
// them. Lifecycle keeps one key as a sample of each such rule, and drops the rule when the store no
// longer announces it for that key.
type Lifecycle struct {
	bare    objstore.Store
	noticed chan struct{}

	mu          sync.Mutex // guards the fields below
	read        []lifecycle.Rule
	unread      error // why the bucket's rules could not be read, or nil
	ruleSamples map[ruleID]ruleSample
	ofKeys      []lifecycle.Rule // what the responses for key objects have shown
}

// ruleID identifies an announced rule.
type ruleID struct {
	name     string
	archived bool
}

type ruleSample struct {
	key  string
	rule lifecycle.Rule
}

func newLifecycle(bare objstore.Store) *Lifecycle {
	return &Lifecycle{bare: bare, noticed: make(chan struct{}, 1), unread: ErrNoResponseYet, ruleSamples: map[ruleID]ruleSample{}}
}

// Noticed receives a value when a response to any request has announced a new or shorter rule.
func (l *Lifecycle) Noticed() <-chan struct{} { return l.noticed }

// observe returns the context for a PUT or HEAD of key.
func (l *Lifecycle) observe(ctx context.Context, key string) context.Context {
	return lifecycle.Observe(ctx, func(r lifecycle.Rule) { l.notice(key, r) })
}

func (l *Lifecycle) notice(key string, r lifecycle.Rule) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kind := ruleID{r.Name, r.Done}
	if w, known := l.ruleSamples[kind]; known && w.rule.After <= r.After {
		return
	}
	l.ruleSamples[kind] = ruleSample{key, r}
	select {
	case l.noticed <- struct{}{}:
	default:
	}
}

// Refresh reads the bucket's rules, and sends a HEAD for each rule's key and for each key of
// sample, which must be objects that are still needed. A failed request ends no rule.
func (l *Lifecycle) Refresh(ctx context.Context, sample []string) {
	l.readRules(ctx)
	l.mu.Lock()
	before := maps.Clone(l.ruleSamples)
	l.mu.Unlock()
	keys := slices.Clone(sample)
	for _, w := range before {
		keys = append(keys, w.key)
	}
	found := map[ruleID]ruleSample{}
	failed := map[string]bool{}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		rules, err := l.head(ctx, key)
		failed[key] = err != nil && !errors.Is(err, objstore.ErrNotFound)
		for _, r := range rules {
			kind := ruleID{r.Name, r.Done}
			if w, known := found[kind]; !known || r.After < w.rule.After {
				found[kind] = ruleSample{key, r}
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.ruleSamples, func(kind ruleID, w ruleSample) bool { return before[kind] == w && !failed[w.key] })
	maps.Copy(found, l.ruleSamples) // those that were noticed meanwhile, or could not be checked
	l.ruleSamples = found
}

// head returns the rules that the response for an object shows.
func (l *Lifecycle) head(ctx context.Context, key string) (rules []lifecycle.Rule, err error) {
	ctx = lifecycle.Observe(ctx, func(r lifecycle.Rule) { rules = append(rules, r) })
	info, err := objstore.WithDeadline(l.bare, objstore.DeadlineOptions{}).Head(ctx, key)
	if info.Archived {
		rules = append(rules, lifecycle.Rule{Archive: true, Done: true})
	}
	return rules, err
}

func (l *Lifecycle) readRules(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lifecycleTimeout)
	defer cancel()
	var rules []lifecycle.Rule
	err := ErrNoResponseYet
	if reader, ok := backendOf(l.bare).(lifecycle.Reader); ok {
		rules, err = reader.LifecycleRules(ctx)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unread = err
	if err == nil {
		l.read = rules
	}
}

// ForgetUnreadable drops the rules that were read earlier, if the store now refuses the request.
func (l *Lifecycle) ForgetUnreadable() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(l.unread, objstore.ErrAuth) || errors.Is(l.unread, objstore.ErrUnsupported) {
		l.read = nil
	}
}

// Evidence returns what is known about the directories dirs, for [Lifecycle.Restore].
func (l *Lifecycle) Evidence(dirs []string) lifecycle.Evidence {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := lifecycle.Evidence{Read: l.readFor(dirs), OfKeys: l.ofKeys}
	for _, w := range l.ruleSamples {
		e.Observed = append(e.Observed, lifecycle.ObservedRule{Key: w.key, Rule: w.rule})
	}
	slices.SortFunc(e.Observed, func(a, b lifecycle.ObservedRule) int {
		return strings.Compare(a.Rule.String(), b.Rule.String())
	})
	return e
}

// Restore adopts the evidence of an earlier daemon. It must precede the first Refresh.
func (l *Lifecycle) Restore(e lifecycle.Evidence) {
	for _, w := range e.Observed {
		l.notice(w.Key, w.Rule)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.read, l.ofKeys = e.Read, e.OfKeys
}

// readFor returns the bucket's rules that match keys in any of dirs. The caller holds l.mu.
func (l *Lifecycle) readFor(dirs []string) []lifecycle.Rule {
	return slices.DeleteFunc(slices.Clone(l.read), func(r lifecycle.Rule) bool {
		return !slices.ContainsFunc(dirs, r.Touches)
	})
}

// Rules returns the known rules that match keys in any of the directories dirs. If the bucket's
// rules could not be read, unread says why, and there may be further rules.
func (l *Lifecycle) Rules(dirs []string) (rules []lifecycle.Rule, unread error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rules = l.readFor(dirs)
	for _, w := range l.ruleSamples {
		// For a rule with a date, an announcement only has the age of one object at that date.
		isDated := func(r lifecycle.Rule) bool { return r.Name == w.rule.Name && !r.Archive && !r.Date.IsZero() }
		if w.rule.Done || !slices.ContainsFunc(rules, isDated) {
			rules = append(rules, w.rule)
		}
	}
	slices.SortFunc(rules, func(a, b lifecycle.Rule) int { return strings.Compare(a.String(), b.String()) })
	return rules, l.unread
}

// backendOf returns the client of the service behind a mount's bare store, or nil while there is none.
func backendOf(bare objstore.Store) objstore.Store {
	if r, ok := bare.(*replaceable); ok {
		return opened(r.store())
	}
	return bare
}

package lifecyclewatch

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// ruledStore is a store that only has lifecycle rules.
type ruledStore struct {
	objstore.Store
	rules     []objstore.LifecycleRule
	announced *objstore.LifecycleRule
	archived  bool
	err       error
}

func (s *ruledStore) LifecycleRules(context.Context) ([]objstore.LifecycleRule, error) {
	if s.err != nil {
		return nil, s.err
	}
	return s.rules, nil
}

func (s *ruledStore) Head(context.Context, string) (objstore.Info, error) {
	if s.err != nil {
		return objstore.Info{}, s.err
	}
	return objstore.Info{Archived: s.archived, Expiration: s.announced}, nil
}

func trackerOf(s objstore.Store) *Tracker {
	return NewTracker(s, func() objstore.Store { return s })
}

// partialStore may read only some of its rules.
type partialStore struct{ *ruledStore }

func (s partialStore) LifecycleRules(context.Context) ([]objstore.LifecycleRule, error) {
	return s.rules, s.err
}

func TestIncompleteRules(t *testing.T) {
	store := partialStore{&ruledStore{rules: []objstore.LifecycleRule{{Name: "earlier"}}}}
	l := trackerOf(store)
	l.Refresh(t.Context(), nil)
	store.rules = []objstore.LifecycleRule{{Name: "new"}}
	store.err = objstore.ErrAuth
	for range 2 {
		l.Refresh(t.Context(), nil)
		if rules, err := l.Rules([]string{"p"}); len(rules) != 2 || err == nil {
			t.Errorf("got %v, %v", rules, err)
		}
	}
}

// A rule stays known during an outage, and ends when the store no longer has it.
func TestLifecycleRefresh(t *testing.T) {
	store := &ruledStore{
		rules:     []objstore.LifecycleRule{{Name: "read", Prefix: "p/", After: objstore.Day}, {Name: "elsewhere", Prefix: "logs/"}},
		announced: &objstore.LifecycleRule{Name: "announced", After: 2 * objstore.Day},
		archived:  true,
	}
	l := trackerOf(store)
	expect := func(want string, unread error, sample ...string) {
		t.Helper()
		l.Refresh(t.Context(), sample)
		rules, err := l.Rules([]string{"p/volume"})
		if fmt.Sprint(rules) != want || !errors.Is(err, unread) {
			t.Fatalf("got %v, %v", rules, err)
		}
	}
	const all = "[a lifecycle rule has moved objects to an archive class " +
		"lifecycle rule announced deletes objects after 2 days lifecycle rule read deletes objects after 1 day]"
	expect(all, nil, "p/volume/segment")
	expect(all, nil)
	store.err = objstore.ErrTransient
	expect(all, objstore.ErrTransient)
	store.err = objstore.ErrAuth // as with expired credentials
	expect(all, objstore.ErrAuth)
	*store = ruledStore{}
	expect("[]", nil)
}

func (s *ruledStore) List(_ context.Context, prefix, _ string, _ objstore.ListOptions) (objstore.Page, error) {
	return objstore.Page{Objects: []objstore.Info{{Key: prefix + "key"}}}, s.err
}

// Restored rules outlast refused requests, until the operator has the unreadable ones forgotten.
func TestLifecycleRestore(t *testing.T) {
	dirs := []string{"p/volume"}
	store := &ruledStore{rules: []objstore.LifecycleRule{{Name: "read"}}, announced: &objstore.LifecycleRule{Name: "announced"}}
	before, l := trackerOf(store), trackerOf(store)
	before.Refresh(t.Context(), []string{"p/volume/segment"})
	l.Restore(before.Evidence(dirs))
	for _, step := range []struct {
		err  error
		want int
	}{{objstore.ErrTransient, 2}, {objstore.ErrAuth, 1}} {
		store.err = step.err
		l.Refresh(t.Context(), nil)
		l.ForgetUnreadable()
		if rules, _ := l.Rules(dirs); len(rules) != step.want {
			t.Errorf("after %v: %v", step.err, rules)
		}
	}
}

// Only the rules for the key objects themselves count for the keys.
func TestLifecycleKeyRules(t *testing.T) {
	store := &ruledStore{rules: []objstore.LifecycleRule{{Prefix: "p/volume/"}}, announced: &objstore.LifecycleRule{Name: "announced"}}
	l := trackerOf(store)
	expect := func(want int) {
		t.Helper()
		if rules := l.KeyRules("p/_keys"); len(rules) != want {
			t.Fatalf("got %v, want %d rules", rules, want)
		}
	}
	l.Refresh(t.Context(), []string{"p/volume/segment"})
	expect(0)
	l.RefreshKeys(t.Context(), "p/_keys")
	expect(1)
	store.err = objstore.ErrAuth
	l.RefreshKeys(t.Context(), "p/_keys")
	expect(1)
	*store = ruledStore{}
	l.RefreshKeys(t.Context(), "p/_keys")
	expect(0)
}

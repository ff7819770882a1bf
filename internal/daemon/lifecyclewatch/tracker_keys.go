package lifecyclewatch

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/objstore"
)

// keySample is the number of key objects that a check looks at.
const keySample = 3

// RefreshKeys sends a HEAD for the oldest objects in dir, the directory of the encryption keys. A
// failed request ends no rule.
func (t *Tracker) RefreshKeys(ctx context.Context, dir string) {
	page, err := objstore.WithDeadline(t.bare, objstore.DeadlineOptions{}).List(ctx, dir+"/", "", objstore.ListOptions{})
	if err != nil {
		return
	}
	slices.SortFunc(page.Objects, func(a, b objstore.Info) int { return a.Modified.Compare(b.Modified) })
	var found []objstore.LifecycleRule
	for _, o := range page.Objects[:min(len(page.Objects), keySample)] {
		rules, err := t.head(ctx, o.Key)
		if err != nil {
			return
		}
		found = append(found, rules...)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ofKeys = found
}

// KeyRules returns the known rules that match key objects in dir. An announcement for any other
// object does not count, so that a rule can be limited to the segments.
func (t *Tracker) KeyRules(dir string) []objstore.LifecycleRule {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append(t.readFor([]string{dir}), t.ofKeys...)
}

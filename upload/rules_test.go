//go:build system

package upload

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/upload/evict"
)

// changingRule sets the rule of all topics. The returned function changes it, as a reload does.
func (w *world) changingRule(first evict.Rule) (change func(evict.Rule)) {
	var rule atomic.Pointer[evict.Rule]
	rule.Store(&first)
	w.opt.Retention.For = func(string) evict.Rule { return *rule.Load() }
	return func(next evict.Rule) {
		rule.Store(&next)
		w.b.Tune(Tuning{})
	}
}

// A changed rule takes effect in partitions in which nothing else happens.
func TestChangedRuleTakesEffect(t *testing.T) {
	keep := keepAll().For("")
	for name, c := range map[string]struct {
		from, to      evict.Rule
		before, after string
	}{
		"tiering on":            {evict.Rule{}, keep, "lll", "uul"},
		"tiering on, and due":   {evict.Rule{}, evict.Rule{Tiered: true}, "lll", "rrl"},
		"a shorter age":         {keep, evict.Rule{Tiered: true, Size: evict.Unlimited}, "uul", "rrl"},
		"a size where none was": {keep, evict.Rule{Tiered: true, Age: keep.Age, Size: segmentSize}, "uul", "rul"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 2)
				w.checkpoint(everything)
				change := w.changingRule(c.from)
				w.open()
				w.after(time.Minute)
				w.want("a-0", c.before)
				change(c.to)
				w.after(10 * time.Second)
				w.want("a-0", c.after)
			})
		})
	}
}

// A size that is per partition is not divided by the number of partitions.
func TestSizePerPartition(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 5)
		w.fill("a-1", 3)
		w.checkpoint(everything)
		w.opt.Retention.For = fixed(evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited), Size: 4 * segmentSize, PerPartition: true})
		w.open()
		w.after(10 * time.Second)
		w.want("a-0", "ruuuul")
		w.want("a-1", "uuul")
		p := w.partition("a-1")
		if stay := w.b.Evictor.LocalRetentions(p, w.b.Evictor.Segments(p))[0]; stay.Size != 4*segmentSize {
			t.Errorf("the listing has the limit %d", stay.Size)
		}
	})
}

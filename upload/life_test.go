//go:build nightly

package upload

import (
	"os"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tierfs/tierfs/internal/testutil/rapidtest"
	"github.com/tierfs/tierfs/upload/evict"
)

// lifeTime returns how long the test searches for a failing run.
func lifeTime() time.Duration {
	if os.Getenv("TIERFS_SOAK") != "" {
		return 10 * time.Minute
	}
	return 20 * time.Second
}

// enoughRuns is the number of runs that almost certainly covers all required events.
const enoughRuns = 300

// TestLife is a model-based test. It runs a few partitions of one volume through random sequences
// of broker operations, background operations, store faults, kills at named steps, and restarts.
// After each action every file must match the model, and at the end the store must contain exactly
// the live objects. The disk is then lost, everything that was uploaded is restored, and the run
// continues on the restored volume.
func TestLife(t *testing.T) {
	rapidtest.Checks(t, "10") // so that the time limit is checked more often
	seen, runs := map[string]int{}, 0
	for began := time.Now(); ; {
		runs += 10
		rapid.Check(t, func(t *rapid.T) {
			rapid.SyncTest(t, func(t *rapid.T) {
				m := newLife(t, seen)
				defer m.end()
				if rapid.Bool().Draw(t, "tiered") {
					m.tierOut(t)
				}
				t.Repeat(m.actions())
				m.quiesce()
				if m.loseDisk() {
					m.takeRestored()
					t.Repeat(m.actions())
					m.quiesce()
				}
			})
		})
		rapidtest.AdvanceSeed(t)

		// A busy machine may need longer to cover all required events.
		took := time.Since(began)
		if missing := unseen(seen); took >= lifeTime() && (len(missing) == 0 || took >= 5*lifeTime()) {
			t.Log(runs, seen, missing)
			if len(missing) > 0 && runs >= enoughRuns {
				t.Errorf("never: %q", missing)
			}
			return
		}
	}
}

// unseen returns the required events that have not occurred in any run.
func unseen(seen map[string]int) (missing []string) {
	for _, what := range []string{"evicted", "object deleted", "write into a remote segment", "damaged", "unlinked while open and remote", "killed", "orphan swept", "restored"} {
		if seen[what] == 0 {
			missing = append(missing, what)
		}
	}
	return missing
}

// actions returns all possible actions. Actions that should occur more often have several names.
func (m *life) actions() map[string]func(*rapid.T) {
	actions := map[string]func(*rapid.T){
		"append":           m.append,
		"roll":             m.roll,
		"grow":             m.grow,
		"grow more":        m.grow,
		"checkpoint":       func(*rapid.T) { m.checkpoint() },
		"delete oldest":    m.deleteOldest,
		"purge":            m.purge,
		"delete topic":     m.deleteTopic,
		"make topic":       m.makeTopic,
		"truncate":         m.truncate,
		"compact":          m.compact,
		"overwrite":        m.overwrite,
		"link":             m.link,
		"move away":        m.moveAway,
		"copy":             m.copyReplica,
		"copy is complete": m.swapReplica,
		"open":             m.openSome,
		"close":            m.closeSome,

		"upload":          m.upload,
		"upload all":      func(*rapid.T) { m.uploadAll() },
		"step":            m.uploadStep,
		"another step":    m.uploadStep,
		"evict":           m.evict,
		"evict backwards": m.evictBackwards,
		"undermine":       m.evictAfterLocalGap,
		"evict by age":    func(*rapid.T) { m.evictByRule(evict.Rule{Tiered: true, Age: time.Minute, Size: evict.Unlimited}) },
		"evict by size": func(t *rapid.T) {
			m.evictByRule(evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited), Size: rapid.Int64Range(0, 5000).Draw(t, "size")})
		},
		"tier out":  m.tierOut,
		"rehydrate": m.rehydrate,
		"retire":    func(*rapid.T) { m.collectGarbage(0) },
		"graces":    func(*rapid.T) { m.collectGarbage(2 * lifeGrace) },
		"claim":     func(*rapid.T) { m.claim() },
		"sweep":     m.sweepOne,

		"weather":      m.changeStoreFault,
		"fair weather": func(*rapid.T) { m.clearFaults() },
		"arm":          m.arm,
		"arm again":    m.arm,
		"arm anyway":   m.arm,
		"restart":      m.restart,
		"":             func(*rapid.T) { m.check() },
	}
	for name, act := range actions {
		if name != "" {
			actions[name] = func(t *rapid.T) { m.untilKilled(func() { act(t) }) }
		}
	}
	return actions
}

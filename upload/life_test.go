package upload

import (
	"os"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tierfs/tierfs/internal/testutil/rapidtest"
)

// lifeTime is how long the model looks for a life that goes wrong.
func lifeTime() time.Duration {
	if os.Getenv("TIERFS_SOAK") != "" {
		return 10 * time.Minute
	}
	return 20 * time.Second
}

// enoughLives is how many lives meet everything that is looked for, except by a very rare chance.
const enoughLives = 300

// TestLife leads a few partitions of one volume through any sequence of what a
// broker does to its files, what the background does with them, what becomes of the
// store, kills at a named step, and restarts. After each of them every file is what
// the broker made of it, and at the end the store has exactly what is live. Then the disk is lost, all that had been uploaded comes back,
// and the life goes on with that.
func TestLife(t *testing.T) {
	rapidtest.Checks(t, "10") // so that it looks at the clock more often
	seen, lives := map[string]int{}, 0
	for began := time.Now(); ; {
		lives += 10
		rapid.Check(t, func(t *rapid.T) {
			rapid.SyncTest(t, func(t *rapid.T) {
				m := newLife(t, seen)
				defer m.end()
				t.Repeat(m.actions())
				m.quiesce()
				if m.loseDisk() {
					m.takeRestored()
					t.Repeat(m.actions())
					m.quiesce()
				}
			})
		})
		// A busy machine may need longer until everything has been met.
		took := time.Since(began)
		if missing := unseen(seen); took >= lifeTime() && (len(missing) == 0 || took >= 5*lifeTime()) {
			t.Log(lives, seen, missing)
			if len(missing) > 0 && lives >= enoughLives {
				t.Errorf("never: %q", missing)
			}
			return
		}
	}
}

// unseen is what has to happen in some life and did not.
func unseen(seen map[string]int) (missing []string) {
	for _, what := range []string{"evicted", "object deleted", "write into a remote segment", "unlinked while open and remote", "killed", "orphan swept", "restored"} {
		if seen[what] == 0 {
			missing = append(missing, what)
		}
	}
	return missing
}

// actions are all that can happen. What happens more often has several names.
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
		"undermine":       m.undermine,
		"evict by age":    func(*rapid.T) { m.evictByRule(Rule{Tiered: true, Age: time.Minute, Size: Unlimited}) },
		"evict by size": func(t *rapid.T) {
			m.evictByRule(Rule{Tiered: true, Age: time.Duration(Unlimited), Size: rapid.Int64Range(0, 5000).Draw(t, "size")})
		},
		"tier out":  m.tierOut,
		"rehydrate": m.rehydrate,
		"retire":    func(*rapid.T) { m.retire(0) },
		"graces":    func(*rapid.T) { m.retire(2 * lifeGrace) },
		"claim":     func(*rapid.T) { m.claim() },
		"sweep":     m.sweepOne,

		"weather":      m.changeWeather,
		"fair weather": func(*rapid.T) { m.clear() },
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

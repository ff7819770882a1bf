package attach

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func wantTexts(t *testing.T, got any, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		text, negated := strings.CutPrefix(want, "!")
		if strings.Contains(fmt.Sprint(got), text) == negated {
			t.Errorf("want %q in:\n%v", want, got)
		}
	}
}

// The first broker has an offline directory, the second a cordoned one, and the third is cordoned.
func TestOnlyUsableLogDirsGetReplicas(t *testing.T) {
	for name, run := range map[string]func(*testing.T, *fakeCluster, Options) (*Report, error){
		"with the mounts": func(t *testing.T, c *fakeCluster, o Options) (*Report, error) {
			return Run(t.Context(), c.target(), c.allMounts()[:4], o, func(*Proposal) {})
		},
		"through the store": func(t *testing.T, c *fakeCluster, o Options) (*Report, error) {
			listen(t, 0, c.mounts[1], c.mounts[3])
			return c.runRemote(t.Context(), o)
		},
		"in three steps": func(t *testing.T, c *fakeCluster, o Options) (*Report, error) {
			plan := must(attachplan.Parse(must(must(Generate(t.Context(), c.target(), o)).Plan.Marshal())))
			_, err := Prepare(t.Context(), plan, c.allMounts()[:1], nil)
			wantTexts(t, err, "name the other mounts of broker 11")
			must(Prepare(t.Context(), plan, c.allMounts(), nil))
			return Execute(t.Context(), c.target(), plan)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, 2, 1)
				c.mounts[0].offline = true
				c.mounts[2].cordoned = true
				c.mounts[4].cordoned = true
				report, err := run(t, c, newLostCluster(t).options(t))
				if err != nil || !report.Complete {
					t.Fatalf("got %+v, %v", report, err)
				}
				c.checkAttached(t)
				for _, i := range []int{0, 2, 4} {
					if m := c.mounts[i]; len(m.dirs) > 0 {
						t.Errorf("%s has %v", m.info.Path, slices.Collect(maps.Keys(m.dirs)))
					}
				}
			})
		})
	}
}

func TestLogDirBecomesUnusableAfterThePreparation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 2)
		plan := must(Generate(t.Context(), c.target(), o)).Plan
		must(Prepare(t.Context(), plan, c.allMounts(), nil))
		c.mounts[0].cordoned = true
		_, err := Execute(t.Context(), c.target(), plan)
		wantTexts(t, err, "broker 11 cannot take its planned replicas, because /nonexistent/target0 is cordoned")
		c.mounts[0].cordoned = false
		c.mounts[1].offline = true
		_, err = Execute(t.Context(), c.target(), plan)
		wantTexts(t, err, "broker 12 cannot take its planned replicas, because /nonexistent/target1 is offline")
		if len(c.topics) > 0 {
			t.Fatal("a topic was created")
		}

		// The next command discards that plan without waiting for the offline mount.
		listen(t, 0, c.mounts[0], c.mounts[2])
		must(c.runRemote(t.Context(), o))
		clear(c.mounts[1].dirs)
		c.checkAttached(t)
	})
}

func TestTooFewBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		generate := func(factor int) string {
			flags := o
			flags.ReplicationFactor = factor
			return describe(Generate(t.Context(), c.target(), flags))
		}
		c.fault = func(call string, _ bool) error { return map[string]error{"LogDirs": errors.New("denied")}[call] }
		wantTexts(t, generate(0), "2 replicas", "may use an offline or cordoned log directory: denied")
		c.fault = nil
		c.mounts[0].cordoned = true
		c.mounts[1].cordoned = true
		wantTexts(t, generate(0), "error: no running broker", "broker 12 gets no replicas in /nonexistent/target1, which is cordoned")
		c.mounts[0].cordoned = false
		wantTexts(t, generate(2), "error: --replication-factor 2: the target cluster has only 1 running broker with a log directory")
		wantTexts(t, generate(1), "1 replicas")

		c.brokers = c.brokers[:1]
		report := must(c.run(t.Context(), o))
		if report.Complete || len(c.topics) > 0 {
			t.Errorf("the target has %d topics after %+v", len(c.topics), report)
		}
		wantTexts(t, fmt.Sprint(report.Failed), "orders", "had 2 replicas", "only 1 running broker", "--replication-factor 1")
	})
}

func TestSettingsThatOnlyTopicsHave(t *testing.T) {
	s, c := newLostCluster(t), newCluster(t, 1, 1)
	const same = "errors.deadletterqueue.group.enable"
	maps.Copy(s.state.Topics[1].Effective, map[string]string{same: "false", "changed": "1", "refused": "1", "removed": "1"})
	c.defaults = map[string]string{same: "false", "changed": "2", "refused": "2"}
	c.unknown = "refused"
	wantTexts(t, describe(Generate(t.Context(), c.target(), s.options(t))), "!"+same,
		"map[changed:1 ", "had changed=1 and the target's have 2", "the inherited removed=1 is not carried over",
		"incomplete: users: refused=1 is not carried over", "!had refused=1")
}

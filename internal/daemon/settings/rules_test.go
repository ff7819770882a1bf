package settings

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/upload/evict"
)

const topicRules = `
[retention]
default_local_retention_age = "24 h"
default_local_retention_size = "1 GiB"
[[retention.topic]]
name = "ruled"
local_retention_age = "2 h"
[[retention.topic]]
name = "off"
tiered_storage = false
evict_compacted = true
[[retention.topic]]
name = "evicted"
evict_compacted = true
[kafka]
bootstrap_servers = "localhost:9092"
`

func loadRules(t *testing.T, more string) (*Rules, *config.Config) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	if err := os.WriteFile(file, []byte(topicRules+more), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Input{File: file})
	if err != nil {
		t.Fatal(err)
	}
	return NewRules(func() *config.Config { return c }), c
}

type configs = map[string]string

// reported returns a state with one topic, whose id is "ID".
func reported(name string, own, broker configs) *clusterstate.State {
	effective := configs{
		"cleanup.policy": "delete", "retention.ms": "604800000", "retention.bytes": "-1", "local.retention.ms": "-2", "local.retention.bytes": "-2",
	}
	maps.Copy(effective, broker)
	maps.Copy(effective, own)
	return &clusterstate.State{Captured: time.Now(), Topics: []clusterstate.Topic{{Name: name, ID: "ID", Configs: own, Effective: effective}}}
}

func TestKafkaLocalRetention(t *testing.T) {
	const ms, size, day, forever = "local.retention.ms", "local.retention.bytes", 24 * time.Hour, time.Duration(evict.Unlimited)
	for name, c := range map[string]struct {
		topic       string
		own, broker configs
		age         time.Duration
		size        int64
	}{
		"nothing set":           {"t", nil, nil, day, 1 << 30},
		"topic":                 {"t", configs{ms: "1000", size: "5"}, nil, time.Second, 5},
		"unlimited":             {"t", configs{ms: "-1", size: "-1"}, nil, forever, evict.Unlimited},
		"overflow":              {"t", configs{ms: "9223372036854775806"}, nil, forever, 1 << 30},
		"as retention":          {"t", configs{ms: "-2", size: "-2"}, nil, 7 * day, evict.Unlimited},
		"only compacted":        {"t", configs{ms: "-2", "cleanup.policy": "compact"}, nil, forever, 1 << 30},
		"broker":                {"t", nil, configs{ms: "60000"}, time.Minute, 1 << 30},
		"topic beats the rule":  {"ruled", configs{ms: "1000"}, nil, time.Second, 1 << 30},
		"rule beats the broker": {"ruled", nil, configs{ms: "60000", size: "7"}, 2 * time.Hour, 7},
	} {
		r, settings := loadRules(t, "topic_configs = true\n")
		r.Update(reported(c.topic, c.own, c.broker))
		want := evict.Rule{Tiered: true, Age: c.age, Size: c.size, PerPartition: true}
		if got, known := r.Retention(c.topic, "ID", Retention(settings, c.topic)); !known || got != want {
			t.Errorf("%s: %+v (known: %v), want %+v", name, got, known, want)
		}
	}
}

// An unreported topic is awaited without limit if its retention is needed, and for a while if only
// its cleanup policy is. A report about an earlier topic of the name does not count.
func TestUnreportedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		obeying, _ := loadRules(t, "topic_configs = true\n")
		connected, _ := loadRules(t, "")
		known := func(r *Rules, topic, id string) bool {
			_, known := r.Retention(topic, id, evict.Rule{Tiered: true})
			return known
		}
		if text := obeying.Text("t"); text != "not known yet" {
			t.Errorf("the rule is shown as %q", text)
		}
		for _, r := range []*Rules{obeying, connected} {
			r.Update(reported("t", configs{"local.retention.ms": "60000"}, nil))
			if known(r, "t", "new") || !known(r, "t", "ID") || !known(r, "t", "") {
				t.Error("topics are not matched by their id, or by their name without one")
			}
		}
		if text := obeying.Text("t"); text != "1 m or 1 GiB (from Kafka)" {
			t.Errorf("the rule is shown as %q", text)
		}
		if rule, _ := connected.Retention("t", "ID", evict.Rule{Age: time.Hour}); rule.Age != time.Hour || !known(connected, "evicted", "other") {
			t.Error("Kafka's settings matter without topic_configs")
		}
		time.Sleep(5 * time.Minute)
		if known(obeying, "t", "new") || !known(connected, "t", "new") || !known(obeying, "t", "ID") {
			t.Error("after five minutes, the wrong topics are awaited")
		}
	})
}

func TestCompactionRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := loadRules(t, "")
		backup, _ := loadRules(t, "[backup]\nenabled = true\n")
		want := func(r *Rules, topic, id string, want retention.Compaction) {
			t.Helper()
			if got := r.Compaction(topic, id); got != want {
				t.Errorf("%s: %+v, want %+v", topic, got, want)
			}
		}
		want(r, "t", "ID", retention.Compaction{EvictIfFull: true})
		want(r, "evicted", "ID", retention.Compaction{Upload: true, Evict: true, EvictIfFull: true})
		want(backup, "t", "ID", retention.Compaction{Upload: true, EvictIfFull: true})
		want(backup, "off", "ID", retention.Compaction{})

		r.Update(reported("t", configs{"cleanup.policy": "delete, compact"}, nil))
		time.Sleep(time.Hour)
		want(r, "t", "ID", retention.Compaction{EvictIfFull: true, Policy: retention.PolicyCompact})
		want(r, "t", "new", retention.Compaction{EvictIfFull: true})

		state := reported("t", nil, nil)
		r.Update(state)
		want(r, "t", "ID", retention.Compaction{EvictIfFull: true, Policy: retention.PolicyDelete, Reported: state.Captured})
		time.Sleep(5 * time.Minute)
		want(r, "t", "ID", retention.Compaction{EvictIfFull: true})

		state = reported("t", nil, nil)
		state.Failures = []clusterstate.Failure{{Part: clusterstate.PartConfigs, Complete: time.Now().Add(-time.Hour)}}
		r.Update(state)
		want(r, "t", "ID", retention.Compaction{EvictIfFull: true})
	})
}

// Only a rule that the operator has written keeps a compacted topic on a full disk.
func TestEvictIfFull(t *testing.T) {
	r, _ := loadRules(t, "[[retention.topic]]\nname = \"kept\"\nevict_compacted = false\n")
	for topic, want := range map[string]bool{"t": true, "ruled": true, "evicted": true, "off": false, "kept": false} {
		if got := r.Compaction(topic, "").EvictIfFull; got != want {
			t.Errorf("%s: %v", topic, got)
		}
	}
}

// A topic that is deleted before Kafka's next report is not awaited for good.
func TestUnreportedTopicIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := loadRules(t, "")
		r.Retention("deleted", "A", evict.Rule{})
		for minute := range 120 {
			if _, known := r.Retention("lasting", "B", evict.Rule{}); known != (minute >= 5) {
				t.Fatalf("after %d minutes, known is %v", minute, known)
			}
			time.Sleep(time.Minute)
			r.Update(reported("t", nil, nil))
		}
		if len(r.awaited) != 1 {
			t.Errorf("the rules await %v", r.awaited)
		}
	})
}

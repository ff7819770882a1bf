//go:build nightly

package cluster

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// year is the state of [TestYear]. Its checks do not end the test, so that one run shows all faults.
type year struct {
	*fixture.Site // of the current cluster
	cluster       *fixture.Cluster

	t      *testing.T
	store  rig.Store
	binary string                    // the tierfs under test
	topics map[string]*ledger.Ledger // those that exist
	began  time.Time
}

func newYear(t *testing.T, binary string) *year {
	return &year{t: t, store: fixture.FSStore(t), binary: binary, topics: map[string]*ledger.Ledger{}, began: time.Now()}
}

func (y *year) note(step string) {
	y.t.Helper()
	y.t.Logf("%s: %s", time.Since(y.began).Round(time.Second), step)
}

// startCluster makes a new cluster the current one. It keeps removed records and deleted topics for
// the period.
func (y *year) startCluster(name, binary, period string) {
	o := fixture.BackupOptions(y.store, name)
	o.Settings += fmt.Sprintf("history = %q\nkeep_deleted = %[1]q\n", period) +
		fixture.PromptManifests + "interval = \"2 s\"\n[kafka]\nbootstrap_servers = \"SERVERS\"\n" + longTimeout + "\n"
	o.Connect = false // the rig would give each mount only its own broker
	o.Broker["offsets.topic.replication.factor"] = "3"
	o.Broker["transaction.state.log.replication.factor"] = "3"
	o.Broker["replica.lag.time.max.ms"] = "30000"

	y.cluster = fixture.NewCluster(y.t, 3, o)
	for _, f := range y.cluster.Nodes {
		f.Daemon.SetBinary(binary)
		f.ReplaceSetting("SERVERS", f.Bootstrap())
	}
	first := y.cluster.Nodes[0]
	first.Must(y.cluster.Up(first.Ctx))
	y.Site = fixture.NewSite(first, name)
	y.note("the cluster " + name + " is running")
}

func (y *year) deleteTopic(name string) {
	y.DeleteTopic(name)
	delete(y.topics, name)
}

// attach runs the command, which must have nothing to say about any partition.
func (y *year) attach(source string, args ...string) {
	out := y.Tierfs(y.AttachArgs(y.Store, source, args...)...)
	y.T.Log(out)
	if regexp.MustCompile(`(?m)^(note|missing): \S+-\d+\b`).MatchString(out) {
		y.T.Error("the attach has a finding")
	}
}

// await polls until problem returns "". Otherwise it reports the last problem.
func (y *year) await(what string, problem func() string) {
	y.T.Helper()
	var last string
	err := wait.Until(y.Ctx, func() (bool, error) {
		last = problem()
		return last == "", nil
	})
	if err != nil {
		y.T.Errorf("waiting until %s: %v: %s", what, err, last)
	}
}

func (y *year) awaitBackup() {
	for name, l := range y.topics {
		y.BackedUp(name, l)
	}
}

// awaitNewPoint waits until the store has the cluster as it is now.
func (y *year) awaitNewPoint() {
	since := time.Now()
	y.Must(y.Store.AwaitPoint(y.Ctx, y.ID, "the current state", func(p *clusterstate.Point) bool { return p.State.Captured.After(since) }))
}

// awaitCleaned waits until a broker's log cleaner has compacted all sealed segments of a topic.
func (y *year) awaitCleaned(f *fixture.Node, topic string) {
	y.Eventually("the log cleaner has compacted "+topic, func() (bool, error) {
		offsets := baseOffsets(f, topic)
		checkpoint, err := os.ReadFile(filepath.Join(f.View(), "cleaner-offset-checkpoint"))
		return strings.Contains(string(checkpoint), fmt.Sprintf("%s 0 %d\n", topic, offsets[len(offsets)-1])), err
	})
}

// isDeleted reports whether the store shows that the current cluster has deleted a topic.
func (y *year) isDeleted(topic string) bool {
	return regexp.MustCompile(`(?m)^.*\b` + topic + `\b.*\bdeleted\b`).MatchString(y.Tierfs("topics", "--from", y.Store.URL()))
}

func (y *year) objects(part, suffix string) []string {
	found, err := y.Store.Objects(part, suffix)
	y.Must(err)
	return slices.Collect(maps.Keys(found))
}

func (y *year) status(cluster string) *overview.Cluster {
	var report overview.Report
	y.Must(json.Unmarshal([]byte(y.Tierfs("status", "--from", y.Store.URL(), "--json")), &report))
	if report.Cluster(cluster) == nil {
		y.T.Fatalf("the status lacks the cluster %s", cluster)
	}
	return report.Cluster(cluster)
}

// awaitStatusOK waits until all mounts have published a summary without a problem.
func (y *year) awaitStatusOK(when string) {
	since := time.Now()
	y.await("the status is OK "+when, func() string {
		c := y.status(y.ID)
		isOutdated := func(v overview.Volume) bool { return v.Published.Before(since) }
		switch {
		case len(c.Problems) > 0:
			return fmt.Sprintf("%+v", c.Problems)
		case len(c.Volumes) != 3 || slices.ContainsFunc(c.Volumes, isOutdated):
			return fmt.Sprintf("the volumes are %+v", c.Volumes)
		}
		return ""
	})
}

// checkDrill reports whether the drill finds all topics of the current cluster, and nothing else to say.
func (y *year) checkDrill(when string) (ok bool) {
	y.T.Helper()
	r, err := y.Daemon.Run(y.Ctx, "check", "--from", y.Store.URL(), "--json")
	y.Must(err)
	var report drill.Report
	y.Must(json.Unmarshal([]byte(r.Stdout), &report))

	var topics, findings []string
	for _, c := range report.Clusters {
		for _, t := range c.Topics {
			if c.ID == y.ID {
				topics = append(topics, t.Name)
			}
			findings = append(findings, t.Problems...)
			for _, p := range t.Partitions {
				findings = append(findings, p.Findings...)
			}
		}
	}

	ok = r.Code == 0 && len(findings) == 0 && slices.Equal(topics, slices.Sorted(maps.Keys(y.topics)))
	if !ok {
		y.T.Errorf("the drill %s has the topics %v, the error %q, and the findings %q", when, topics, report.Error, findings)
	}
	return ok
}

// checkStored compares a topic's records in the store, including the removed ones, with its ledger.
func (y *year) checkStored(topic string, l *ledger.Ledger) {
	y.T.Helper()
	r, err := y.Daemon.Run(y.Ctx, "cat", "--from", y.Store.URL(), "--include-removed", topic)
	y.Must(err)

	got := map[ledger.Position]string{}
	for line := range strings.Lines(r.Stdout) {
		var record struct {
			ledger.Position
			Value []byte `json:"value_base64"`
		}
		y.Must(json.Unmarshal([]byte(line), &record))
		got[record.Position] = fmt.Sprintf("%x", sha256.Sum256(record.Value))
	}
	if want := l.Checksums(); r.Code != 0 || !maps.Equal(got, want) {
		y.T.Errorf("the %d stored records of %s are not the ledger's %d: %s", len(got), topic, len(want), r.Stderr)
	}
	for line := range strings.Lines(r.Stderr) {
		if strings.Contains(line, topic+"-0") && !strings.Contains(line, "the store ends before") {
			y.T.Errorf("cat has a finding: %s", line)
		}
	}
}

func (y *year) checkHealthy(when string) {
	y.note("check " + when)
	y.awaitBackup()
	y.awaitStatusOK(when)
	y.checkDrill(when)
	for name, l := range y.topics {
		y.Matches(name, l)
	}
}

// objectKinds has the pattern of each kind of key that an idle mount keeps, except recovery points.
var objectKinds = map[string]*regexp.Regexp{
	"owner":                        regexp.MustCompile(`/owner$`),
	"heartbeat":                    regexp.MustCompile(`/\.tierfs/alive-\d+$`),
	"volume manifest":              regexp.MustCompile(`/\.tierfs/manifest$`),
	"tail index":                   regexp.MustCompile(`/\.tierfs/tail-\w+$`),
	"cluster state":                regexp.MustCompile(`/\.tierfs/cluster$`),
	"member":                       regexp.MustCompile(`/_shared/[^/]+/members/`),
	"status summary":               regexp.MustCompile(`/_status/.*\.summary$`),
	"lease of the recovery points": regexp.MustCompile(`/_points/\w+/lease$`),
}

// countByKind counts keys. Any other key than those of objectKinds counts under its own name, and
// all recovery points of a cluster count as one.
func countByKind(keys []string) map[string]int {
	counts := map[string]int{}
	pointDirs := map[string]bool{}
	for _, key := range keys {
		kind := key
		for name, pattern := range objectKinds {
			if pattern.MatchString(key) {
				kind = name
			}
		}
		if kind == key && strings.Contains(key, "/_points/") {
			pointDirs[path.Dir(key)] = true
		} else {
			counts[kind]++
		}
	}
	counts["cluster with recovery points"] = len(pointDirs)
	return counts
}

package overview

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// evaluate derives the health of the volumes, the problems and the totals.
func (c *Cluster) evaluate(now time.Time) {
	for i := range c.Volumes {
		c.Volumes[i].evaluate(now)
	}
	c.adviseAttach()
	c.compareDisks()
	c.findOfflineDirs(now)
	c.compareVersions()
	c.compareBrokers()
	slices.SortFunc(c.Volumes, func(a, b Volume) int {
		return cmp.Or(cmp.Compare(len(a.Node), len(b.Node)), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Name, b.Name))
	})
	c.Problems = []Problem{}
	for i := range c.Volumes {
		v := &c.Volumes[i]
		v.conclude()
		if !v.Clone {
			c.addProblems(v)
		}
	}
	slices.SortStableFunc(c.Problems, func(a, b Problem) int { return cmp.Compare(a.Severity, b.Severity) }) // "error" sorts first
	c.Totals = totalsOf(c.Volumes)
}

// adviseAttach replaces the advice for each volume if no mount of a Kafka cluster is running. A restore
// of the volumes needs the controllers' metadata, which a lost cluster no longer has.
func (c *Cluster) adviseAttach() {
	mayRun := func(v Volume) bool { return !v.Clone && v.Health != Silent && v.Health != Unmounted }
	if c.ID == "" || slices.ContainsFunc(c.Volumes, mayRun) {
		return
	}

	id := human.ShellQuote(c.ID)
	fix := "no mount of this cluster reaches the store: start the mounts, or restore their disks if the controllers have survived; " +
		"if the whole cluster is lost, start a new one and run " +
		"`tierfs attach --from STORE --cluster " + id + " --bootstrap-server NEW_HOST:PORT` (docs/recover.md#a-lost-cluster); " +
		"afterwards `tierfs gc --from STORE --cluster " + id + "` shows how to remove the lost one"
	for _, v := range c.Volumes {
		for i := range v.problems {
			v.problems[i].Fix = fix
		}
	}
}

// gcCommand returns the command that previews the removal of the volume; see [Report.NameStore].
func (v *Volume) gcCommand() string { return "`tierfs gc --from STORE " + v.Name + "`" }

// brokerDown returns the problem of a mount whose broker is not running.
func brokerDown(evidence string) status.Problem {
	return status.Problem{Code: "broker-down", Severity: status.SeverityWarning, Problem: evidence, Fix: "check that the broker and its machine are running"}
}

// evaluate finds the problems that concern the volume alone.
func (v *Volume) evaluate(now time.Time) {
	last := v.Heartbeat
	if last.IsZero() { // the first heartbeat follows the claim
		last = v.claimed
	}
	restartOrRemove := "start the mount of volume " + v.Name + "; if its disk is permanently gone, restore it, or remove it with " + v.gcCommand()
	overdue := v.heartbeats && now.Sub(last) > bucket.HeartbeatTimeout
	switch {
	case v.unmounted && !overdue:
		v.Health = Unmounted
		v.add(status.Problem{Code: "unmounted", Severity: status.SeverityWarning, Problem: "the volume is unmounted", Fix: restartOrRemove, Since: last})
	case overdue:
		v.Health = Silent
		problem := "the heartbeat is overdue: the mount is not running, or cannot reach the store"
		if v.unmounted {
			problem = "the heartbeat is overdue: the volume was unmounted, and has not been mounted again"
		}
		v.add(status.Problem{Code: "silent", Severity: status.SeverityError, Problem: problem, Fix: restartOrRemove, Since: last})
	case v.unusable != nil:
		v.Health = Unknown
		v.add(unreadable(v.unusable))
	case v.Summary == nil:
		v.Health = Unknown
		v.add(status.Problem{
			Code: "no-summary", Severity: status.SeverityWarning,
			Problem: "not checked: the mount has published no status summary; it has just started, or cannot write its summary",
			Fix:     "run `tierfs status` on the broker",
		})
	default:
		v.Health = OK
		v.problems = slices.Clone(v.Summary.Problems)
		if v.Summary.BrokerStopped && !v.has("broker-down") && !v.has("disk-failed") {
			v.add(brokerDown("no broker has the log directory open"))
		}
		v.checkLastPoint(now)
	}
}

func unreadable(err error) status.Problem {
	p := status.Problem{
		Code: "summary-unreadable", Severity: status.SeverityError, Problem: "not checked: the status summary cannot be read",
		Fix: "run `tierfs status` on the broker", Detail: human.OneLine(err),
	}
	switch {
	case errors.Is(err, codec.ErrKey):
		p.Fix = "the summary is encrypted; give the brokers' identity or a recovery key with --encryption-identity-file"
	case errors.Is(err, summary.ErrNewer):
		p.Fix = "use the version of tierfs that the broker runs"
	}
	return p
}

func (v *Volume) add(p status.Problem) { v.problems = append(v.problems, p) }

func (v *Volume) has(code string) bool {
	return slices.ContainsFunc(v.problems, func(p status.Problem) bool { return p.Code == code })
}

// reporting returns the cluster's own volumes whose mounts are running and have a current summary.
func (c *Cluster) reporting() (volumes []*Volume) {
	for i, v := range c.Volumes {
		if v.Health == OK && !v.Clone {
			volumes = append(volumes, &c.Volumes[i])
		}
	}
	return volumes
}

// compareVersions marks the mounts that do not run the most common version.
func (c *Cluster) compareVersions() {
	mounts := map[string]int64{}
	for _, v := range c.reporting() {
		mounts[v.Summary.Version]++
	}
	versions := slices.SortedFunc(maps.Keys(mounts), func(a, b string) int {
		return cmp.Or(cmp.Compare(mounts[b], mounts[a]), cmp.Compare(b, a))
	})
	var counts []string
	for _, version := range versions {
		counts = append(counts, fmt.Sprintf("%s on %s", version, human.Quantity(mounts[version], "mount")))
	}
	for _, v := range c.reporting() {
		if v.Summary.Version != versions[0] {
			v.add(status.Problem{
				Code: "mixed-versions", Severity: status.SeverityWarning, Problem: "the cluster runs several versions of tierfs: " + strings.Join(counts, ", "),
				Fix: "install one version on all brokers, and run `tierfs upgrade` on each",
			})
		}
	}
}

// compareBrokers compares the volumes with the newest list of brokers from Kafka.
func (c *Cluster) compareBrokers() {
	connected := slices.DeleteFunc(c.reporting(), func(v *Volume) bool { return len(v.Summary.Brokers) == 0 })
	if len(connected) == 0 {
		return
	}
	c.BrokersChecked = true
	byPublished := func(a, b *Volume) int { return a.Published.Compare(b.Published) }
	brokers := slices.MaxFunc(connected, byPublished).Summary.Brokers
	hosts := map[string]string{}
	for _, b := range brokers {
		hosts[b.Node] = b.Host
	}
	withoutVolume := maps.Clone(hosts)
	for i := range c.Volumes {
		v := &c.Volumes[i]
		if v.Clone {
			continue
		}
		delete(withoutVolume, v.Node)
		host, listed := hosts[v.Node]
		v.Host = cmp.Or(v.Host, host)
		running := v.Health == OK || v.Health == Unknown
		if !listed && v.Node != "" && running && !v.has("broker-down") {
			v.add(brokerDown("Kafka does not list the broker as running"))
		}
	}
	for node, host := range withoutVolume {
		v := Volume{Node: node, Host: host, Health: NoMount}
		v.add(status.Problem{
			Code: "no-mount", Severity: status.SeverityWarning, Problem: "Kafka lists the broker, but it has no volume under this prefix",
			Fix: "mount its log directories with this store, or run `tierfs status` there to see why its mount does not own a volume",
		})
		c.Volumes = append(c.Volumes, v)
	}
}

// conclude fills in the exported fields that depend on the volume's problems.
func (v *Volume) conclude() {
	v.Problems = []string{}
	for _, p := range v.problems {
		v.Problems = append(v.Problems, p.Code)
		if v.Severity != status.SeverityError {
			v.Severity = p.Severity
		}
	}
	if v.Summary != nil {
		v.Summary.Brokers = nil
	}
	switch {
	case v.Health != OK:
	case v.Severity == status.SeverityError:
		v.Health = Error
	case v.Severity == status.SeverityWarning:
		v.Health = Warning
	case v.Summary.Starting:
		v.Health = Starting
	}
}

// addProblems adds a volume's problems to those of the cluster.
func (c *Cluster) addProblems(v *Volume) {
	label := "volume " + v.Name
	if v.Node != "" {
		label = "broker " + v.Node
	}
	for _, p := range v.problems {
		i := slices.IndexFunc(c.Problems, func(known Problem) bool {
			return known.Code == p.Code && known.Severity == p.Severity
		})
		if i < 0 || v.Health == Replaced { // each replaced volume has its own command
			c.Problems = append(c.Problems, Problem{Problem: p, Cluster: c.ID, Affects: []string{label}})
		} else if !slices.Contains(c.Problems[i].Affects, label) {
			c.Problems[i].Affects = append(c.Problems[i].Affects, label)
		}
	}
}

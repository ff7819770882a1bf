package accident

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/metrics/status"
)

// node is a log directory with its mount and its broker.
type node struct {
	w    *world
	id   int    // Kafka's node.id
	name string // of the volume
	dir  string

	identity kafkasim.Identity // of the broker, from its next start on

	starts int    // of the broker
	blamed string // the file that its last halt has named

	tierfs    Tierfs
	isMounted bool
	broker    *kafkasim.Broker // nil while the broker is down
	probe     *partition       // see [world.settle]

	struck    bool                      // the accident has happened here
	restarted bool                      // the broker has started since then
	problems  map[string]status.Problem // all that any status has shown, by code
	// lowestActive has the lowest base offset of each log's active segment since the accident.
	lowestActive map[string]uint64
}

// addNode adds a log directory of the Kafka broker with an id.
func (w *world) addNode(id int) *node {
	name := fmt.Sprint("kafka-", len(w.nodes))
	if c := w.plan.control; c != nil && c.ownDisk && len(w.nodes) == 0 {
		w.host().MountDisk(w.mkdir(name))
	}

	n := w.addVolume(name)
	n.id = id
	n.identity = kafkasim.Ordinary()
	w.must(errors.Join(w.files.Chown(n.dir, n.identity.User), n.format()))
	n.probe = w.addPartition("probe."+name+"-0", probeID, n)
	return n
}

// addVolume adds an empty directory that is not mounted yet.
func (w *world) addVolume(name string) *node {
	n := &node{w: w, name: name, dir: w.mkdir(name + "/log"), problems: map[string]status.Problem{}, lowestActive: map[string]uint64{}}
	n.tierfs = w.level.NewTierfs(Volume{Name: name, Dir: n.dir, Settings: n.settings(), Writes: string(w.plan.writes)})
	w.nodes = append(w.nodes, n)
	return n
}

func (n *node) format() error {
	return kafkasim.Format(n.w.files, n.dir, clusterID, n.id, strings.Repeat("d", 21-len(n.name))+n.name+"Q")
}

func (n *node) settings() string {
	period := n.w.level.Period()
	settings := fmt.Sprintf(`
[retention]
delete_grace = %[1]q
disk_high_percent = 100
[housekeeping]
manifest_upload_interval = %[1]q
`, period)
	if n.w.kafka != nil {
		settings += "[[retention.topic]]\nname = \"probe*\"\nhistory = \"0 s\"\n"
	}
	if n.w.plan.evictCompacted {
		settings += fmt.Sprintf("[[retention.topic]]\nname = %q\nevict_compacted = true\n", topic)
	}
	if n.w.plan.backup == noBackup {
		return settings
	}

	if n.w.kafka != nil {
		settings += fmt.Sprintf("[kafka]\nbootstrap_servers = %q\nauto_seed = false\n", n.w.kafka.Address())
	}
	settings += fmt.Sprintf("[backup]\nenabled = true\ninterval = %q\n", 2*period)
	if n.w.plan.backup == noHistory {
		settings += "history = \"0 s\"\nkeep_deleted = \"0 s\"\n"
	}
	return settings
}

func (n *node) close() {
	if n.broker != nil {
		n.killBroker()
	}
	if err := n.tierfs.Close(); err != nil {
		n.w.t.Errorf("%s: %s: %v", n.w.plan, n.name, err)
	}
	log := n.tierfs.Log()
	if at := strings.Index(log, "panic"); at >= 0 {
		n.w.t.Errorf("%s: %s has logged a panic:\n%.4000s", n.w.plan, n.name, log[at:])
	}
}

func (n *node) mount() error {
	err := n.tierfs.Mount()
	n.isMounted = err == nil
	n.w.step("%s is mounted: %v", n.name, cmp.Or[any](err, true))
	return err
}

func (n *node) unmount() {
	n.w.must(n.tierfs.Unmount())
	n.isMounted = false
	n.w.step("%s is unmounted", n.name)
}

// ran records the result of a command, whose exit status is for the caller to judge.
func (n *node) ran(command string, r Result) Result {
	n.w.step("%s: tierfs %s: exit status %d: %s", n.name, command, r.Code, strings.TrimSpace(r.Stdout+r.Stderr))
	return r
}

func (n *node) evict() Result    { return n.ran("evict", n.tierfs.Evict(false)) }
func (n *node) evictAll() Result { return n.ran("evict --all", n.tierfs.Evict(true)) }

func (n *node) status() status.Status {
	s, err := n.tierfs.Status()
	n.w.must(err)
	for _, p := range s.Problems {
		if n.problems[p.Code].Code == "" {
			n.w.step("%s reports %s: %s %s", n.name, p.Code, p.Problem, p.Detail)
		}
		n.problems[p.Code] = p
	}
	return s
}

// problemCodes returns the codes of the problems that the status has now.
func (n *node) problemCodes() (codes []string) {
	for _, p := range n.status().Problems {
		codes = append(codes, p.Code)
	}
	return codes
}

// reports says whether the status has a problem now.
func (n *node) reports(code string) bool { return slices.Contains(n.problemCodes(), code) }

// segments returns what `tierfs ls` shows of a partition, or nil if the mount does not tier it.
func (n *node) segments(partition string) []admin.Segment {
	list, err := n.tierfs.Segments(partition)
	if !errors.Is(err, admin.ErrNotFound) {
		n.w.must(err)
	}
	return list
}

// hasUploaded reports whether every sealed segment of a partition that has data is uploaded.
func (n *node) hasUploaded(partition string) bool {
	list := n.segments(partition)
	pending := func(s admin.Segment) bool {
		excluded := s.Why == string(layout.Compaction) && !(n.w.plan.compacted && n.w.plan.uploadsAll())
		return s.Object == "" && s.Size > 0 && s.State != "quarantined" && !excluded
	}
	return len(list) == 0 || !slices.ContainsFunc(list[:len(list)-1], pending)
}

func (n *node) startBroker() error {
	topicIDs := map[string]string{}
	for name, p := range n.w.logs {
		if slices.Contains(p.replicas, n) {
			topicIDs[name] = p.topicID
		}
	}

	n.starts++
	var err error
	n.broker, err = n.w.level.StartBroker(n.dir, n.identity, topicIDs)
	if err != nil {
		n.w.step("the broker of %s does not start: %v", n.name, err)
		return err
	}
	n.w.step("the broker of %s has started with %v", n.name, n.broker.Logs)
	n.noteActiveSegments()
	return nil
}

// stopBroker ends the broker, which may have halted already.
func (n *node) stopBroker(how restart) {
	if n.broker == nil {
		return
	}
	if how == cleanRestart {
		n.do(n.broker.Stop())
	}
	if n.broker != nil {
		n.killBroker()
	}
	if how == fullRecovery {
		n.w.must(kafkasim.LoseRecoveryPoints(n.w.files, n.dir))
	}
}

func (n *node) killBroker() {
	n.w.must(n.broker.Kill())
	n.broker = nil
	n.w.step("the broker of %s has ended", n.name)
}

func (n *node) noteActiveSegments() {
	if !n.struck || n.broker == nil {
		return
	}
	for name, l := range n.broker.Logs {
		base := slices.Max(l.Segments)
		if lowest, known := n.lowestActive[name]; !known || base < lowest {
			n.lowestActive[name] = base
		}
	}
}

// do takes the result of a request to the broker, and reports whether the broker still runs. Only an
// accident may halt it.
func (n *node) do(err error) bool {
	n.w.t.Helper()
	halt, halted := errors.AsType[*kafkasim.Halt](err)
	if !halted || !n.struck {
		n.w.must(err)
		n.noteActiveSegments()
		return true
	}
	n.w.step("the broker of %s has halted: %v", n.name, halt)
	n.blamed = halt.Path
	n.killBroker()
	return false
}

func (n *node) path(name string) string { return filepath.Join(n.dir, name) }

package restore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/plant"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
)

// Kafka's files in the root of a log directory.
const (
	// cleanFile says that the last stop was clean, and so that no record is lost. It never comes back, and an older state loses it.
	cleanFile     = ".kafka_cleanshutdown"
	metaFile      = "meta.properties"
	recoveryFile  = plant.RecoveryFile
	watermarkFile = "replication-offset-checkpoint"
	logStartFile  = "log-start-offset-checkpoint"
	// quorumFile has the voters of the metadata log, if that was in the directory.
	quorumFile = "__cluster_metadata-0/quorum-state"
)

// writeRoot writes the broker's files in the root.
func (r *run) writeRoot(c *inventory.Contents) error {
	next, err := activeSegments(r.staging)
	if err != nil {
		return err
	}
	ends := map[layout.Partition]uint64{}
	for at, offset := range next {
		topic, number := topicOf(at)
		ends[layout.Partition{Topic: topic, Number: number}] = offset
	}
	if r.Older {
		if err := r.Step.Do("unclean", func() error { return durable.Unlink(r.Root, cleanFile) }); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if len(ends) > 0 || r.Older {
		r.notUploaded(c, ends)
	}
	if len(ends) == 0 { // only .tierfs is made anew
		return r.keepRootAttr()
	}
	files := map[string][]byte{recoveryFile: r.merged(recoveryFile, ends, ends), watermarkFile: r.merged(watermarkFile, ends, ends)}
	if starts, err := layout.ParseCheckpoint(c.Files[logStartFile]); err == nil {
		files[logStartFile] = r.merged(logStartFile, ends, starts)
	}
	if r.inUse() {
		err = r.keepRootAttr()
	} else if r.meta != nil {
		files[metaFile] = r.meta
	}
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := r.Step.Do("root:"+name, func() error { return durable.WriteFile(r.staging, name, files[name], 0o644) }); err != nil {
			return err
		}
		if err := sys.PathError("chown", name, unix.Fchownat(r.staging, name, int(r.owner.Uid), int(r.owner.Gid), unix.AT_SYMLINK_NOFOLLOW)); err != nil && os.Geteuid() == 0 {
			return err
		}
	}
	return nil
}

// metaProperties returns the content of meta.properties, or nil if it must not come back or is not known. It notes what to do then.
func (r *run) metaProperties(c *inventory.Contents) []byte {
	lines := slices.DeleteFunc(strings.Fields(c.Owner.Broker), func(word string) bool { return !strings.Contains(word, "=") || strings.HasPrefix(word, "#") })
	content := c.Files[metaFile]
	if content == nil && len(lines) > 0 {
		content = []byte(strings.Join(lines, "\n") + "\n")
	}
	cluster := "CLUSTER-ID"
	for _, line := range lines {
		if id, ok := strings.CutPrefix(line, "cluster.id="); ok {
			cluster = id
		}
	}
	format := fmt.Sprintf("`kafka-storage.sh format --ignore-formatted --cluster-id %s --config server.properties`", cluster)
	voter, known := isVoter(c.Files, lines)
	switch {
	case r.As != "":
		r.note("meta.properties was not written, so that no second broker joins the cluster under the same node id")
		return nil
	case content == nil:
		r.note("meta.properties is not known: after the mount, and before the broker starts, run %s", format)
		return nil
	case r.BrokerOnly, known && !voter:
		return content
	case voter:
		r.note("the lost directory had the metadata log of a controller, which is never in the store. Let the other controllers elect a leader first, and follow Kafka's "+
			"procedure for a controller whose disk was replaced; only then, after the mount, run %s", format)
	default:
		r.note("meta.properties was not written, because nothing says whether the lost directory had the metadata log of a controller. After the mount, and before the broker starts, run "+
			"%s. If the node is a controller, too, and had its metadata log there, let the other controllers elect a leader first", format)
	}
	return nil
}

// isVoter reports whether the lost directory had the metadata log of a controller that votes; known: something says so.
func isVoter(files map[string][]byte, about []string) (voter, known bool) {
	raw, ok := files[quorumFile]
	if !ok {
		return false, files != nil // the manifest would have it
	}
	var quorum struct {
		CurrentVoters []struct {
			VoterID int `json:"voterId"`
		} `json:"currentVoters"`
	}
	if err := json.Unmarshal(raw, &quorum); err != nil || len(quorum.CurrentVoters) == 0 {
		return false, false
	}
	for _, v := range quorum.CurrentVoters {
		voter = voter || slices.Contains(about, fmt.Sprint("node.id=", v.VoterID))
	}
	return voter, true
}

func (r *run) note(format string, args ...any) {
	r.result.Notes = append(r.result.Notes, fmt.Sprintf(format, args...))
}

// notUploaded says which records had been written and are not there. The last high watermarks that the store has are the least that is known of it.
func (r *run) notUploaded(c *inventory.Contents, ends map[layout.Partition]uint64) {
	marks, err := layout.ParseCheckpoint(c.Files[watermarkFile])
	if err != nil {
		r.note("which records were written after the last uploads is not known")
		return
	}
	own := r.checkpoint(watermarkFile)
	for p, mark := range marks {
		active, local := r.local[p.Topic+"-"+p.Number]
		switch end, ok := ends[p]; {
		case mark == 0:
		case !ok && local:
			if has := max(active, own[p]); has < mark {
				r.result.Lost = append(r.result.Lost, fmt.Sprintf("%s-%s: offsets %d to %d at least were not uploaded, and are beyond the high watermark of this older state",
					p.Topic, p.Number, has, mark-1))
			}
		case !ok:
			r.result.Lost = append(r.result.Lost, fmt.Sprintf("%s-%s: nothing of it was uploaded, and it had offsets up to %d at least", p.Topic, p.Number, mark-1))
		case end < mark:
			r.result.Lost = append(r.result.Lost, fmt.Sprintf("%s-%s: offsets %d to %d at least were not uploaded", p.Topic, p.Number, end, mark-1))
		}
	}
	slices.Sort(r.result.Lost)
}

// activeSegments returns, by the names of the partitions in a directory, the start of the last segment of each.
func activeSegments(root int) (map[string]uint64, error) {
	names, err := sys.Names(root)
	if err != nil {
		return nil, err
	}
	out := map[string]uint64{}
	for _, name := range names {
		if topic, _ := topicOf(name); topic == "" {
			continue
		}
		starts, err := plant.LocalStarts(root, name)
		if err != nil {
			return nil, err
		}
		if len(starts) > 0 {
			out[name] = slices.Max(starts)
		}
	}
	return out, nil
}

// topicOf splits the name of a partition's directory. It returns nothing for another name.
func topicOf(name string) (topic, number string) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return "", ""
	}
	p, _ := kafka.Classify(name)
	return p.Topic, p.Number
}

// with returns a list that also has one.
func with(list []string, one string) []string {
	if slices.Contains(list, one) {
		return list
	}
	return append(list, one)
}

// list writes some of many, to follow a sentence.
func list(all []string) string {
	const few = 5
	switch {
	case len(all) == 0:
		return ""
	case len(all) > few:
		return fmt.Sprintf(" (%s; and %d more)", strings.Join(all[:few], "; "), len(all)-few)
	}
	return " (" + strings.Join(all, "; ") + ")"
}

package restore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
)

// quorum describes the cluster's controllers, according to the lost directory's quorum-state file.
type quorum struct {
	// known is set if the store shows whether the directory had the metadata log of a voter, and
	// voter is set if it had.
	known, voter bool
	sole         bool // the node was the only voter
	dynamic      bool // the file lists no voters
}

func quorumOf(files map[string][]byte, node string) quorum {
	raw, ok := files[bucket.QuorumFile]
	if !ok {
		return quorum{known: files != nil} // the manifest would include the file if it existed
	}
	voters := kafka.StaticVoters(raw)
	if len(voters) == 0 {
		return quorum{dynamic: true}
	}
	voter := slices.Contains(voters, node)
	return quorum{known: true, voter: voter, sole: voter && len(voters) == 1}
}

// lostClusterAdvice explains what to do instead of a restore if a cluster has lost its metadata.
func lostClusterAdvice(cluster string) string {
	return "a newly formatted cluster does not know the topics, and its broker renames every restored partition to -stray. " +
		"Instead, start a new cluster on empty directories, and run `tierfs attach --from STORE --cluster " + cluster +
		" --bootstrap-server NEW_HOST:PORT` (docs/recover.md#a-lost-cluster)"
}

// metaProperties returns the content of meta.properties, or nil if the file must not be restored or
// its content is unknown. In that case it adds a note that tells the operator what to do.
func (r *run) metaProperties() []byte {
	described := kafka.ParseDescription(r.journal.Broker)
	content := r.volume.Files[metaFile]
	if content == nil {
		for _, key := range slices.Sorted(maps.Keys(described)) {
			content = fmt.Appendf(content, "%s=%s\n", key, described[key])
		}
	}
	q := quorumOf(r.volume.Files, described["node.id"])
	cluster := cmp.Or(described["cluster.id"], r.volume.Cluster, "CLUSTER-ID")
	format := formatCommand(cluster, q)
	switch {
	case r.As != "":
		r.note("meta.properties was not written, so that no second broker joins the cluster under the same node id")
		return nil
	case r.hasQuorum && content != nil: // the metadata log has survived
		return content
	case q.sole && !r.BrokerOnly:
		r.result.NoMetadata = true
		r.warnFirst("the lost directory had the metadata log of the cluster's only controller, which tierfs never "+
			"uploads. Do not format the directory and start the broker: %s. If you have a backup of "+
			"__cluster_metadata-0, you can also copy it into the mount, and then run %s", lostClusterAdvice(cluster), format)
		return nil
	case !r.othersRunning():
		r.warnFirst("no other broker of this cluster is running on this store. If all controllers have lost their metadata log too, "+
			"do not start the broker: %s", lostClusterAdvice(cluster))
	}
	switch {
	case content == nil:
		r.note("the store has no copy of meta.properties: after the mount, and before the broker starts, run %s", format)
	case r.BrokerOnly, q.known && !q.voter:
		return content
	case q.voter:
		r.note("the lost directory had the metadata log of a controller, which tierfs never "+
			"uploads. Let the other controllers elect a leader first, and follow Kafka's "+
			"procedure for a controller whose disk was replaced; only then, after the mount, run %s", format)
	default:
		r.note("meta.properties was not written, because tierfs cannot tell whether the lost directory had the "+
			"metadata log of a controller. After the mount, and before the broker starts, run %s. If the node "+
			"is also a controller and had its metadata log there, let the other controllers elect a leader first", format)
	}
	return nil
}

// formatCommand returns the command that writes meta.properties. A controller of a dynamic quorum
// needs --no-initial-controllers; --standalone would start a second quorum.
func formatCommand(cluster string, q quorum) string {
	command := "`kafka-storage.sh format --ignore-formatted --cluster-id " + cluster + " --config server.properties"
	switch {
	case q.dynamic:
		return command + " --no-initial-controllers`"
	case !q.known:
		return command + "` (on a controller of a dynamic quorum with --no-initial-controllers, never with --standalone)"
	}
	return command + "`"
}

// othersRunning reports whether another broker may be running. The mount of an emptied directory
// still writes heartbeats.
func (r *run) othersRunning() bool {
	return slices.ContainsFunc(r.catalog.Volumes(), func(v *catalog.Volume) bool {
		return v != r.volume && v.Running && !v.Clone() && v.Cluster == r.volume.Cluster && !wasEmptied(v)
	})
}

// warnFirst adds a note before all others.
func (r *run) warnFirst(format string, args ...any) {
	r.result.Notes = slices.Insert(r.result.Notes, 0, fmt.Sprintf(format, args...))
}

package catalog

import (
	"cmp"
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// leftovers identifies the objects that are about to be deleted, because the brokers have removed the
// replicas that they belonged to. The history of such a replica stays.
type leftovers struct {
	volumes   map[*Volume]bool     // those without a replica
	referrers map[string][]*Volume // by the stem of a shared upload
}

// whyLeftoverTail returns why the pieces of a tail are unusable, or "".
func (src *sources) whyLeftoverTail(t *tailReplica) string {
	l := src.q.leftovers
	if l != nil && l.volumes[t.backup.volume] && !slices.Contains(src.removedTails, t) {
		return whyDeleted
	}
	return ""
}

// whyLeftover returns why an upload is unusable, or "". by is the volume of a private upload.
func (src *sources) whyLeftover(u *upload, id marker.UploadID, by *Volume) string {
	l := src.q.leftovers
	if l == nil {
		return ""
	}

	users := l.referrers[u.stem]
	if u.private != nil {
		users = []*Volume{by}
	}
	hasReplica := func(v *Volume) bool { return !l.volumes[v] }
	keeps := func(h *historyManifest) bool {
		isUpload := func(rec marker.Marker) bool { return rec.UploadID == id }
		return !h.History.Cleaned && slices.ContainsFunc(h.Manifest.Records, isUpload)
	}
	if len(users) == 0 || slices.ContainsFunc(users, hasReplica) || slices.ContainsFunc(src.histories, keeps) {
		return ""
	}
	return whyDeleted
}

// HasReplica reports whether the volume has a partition of a topic that Kafka has created.
func (v *Volume) HasReplica(partition string) bool {
	return slices.ContainsFunc(v.dirs[partition], func(d *directory) bool { return d.current && d.topicID != "" })
}

// formerReplicas returns the volumes whose manifests do not list the query's partition. If the topic is
// deleted, or no volume lists it, the volumes that keep it for backup.keep_deleted are left out.
func (c *Catalog) formerReplicas(q query, topicID string, topicDeleted bool) map[*Volume]bool {
	if topicID == "" {
		return nil
	}
	lists := func(v *Volume) bool {
		return slices.ContainsFunc(v.dirs[q.name], func(d *directory) bool {
			return d.current && cmp.Or(d.topicID, topicID) == topicID
		})
	}
	exists := !topicDeleted && slices.ContainsFunc(c.volumes, func(v *Volume) bool { return !v.Clone() && lists(v) })
	former := map[*Volume]bool{}
	for _, v := range c.volumes {
		kept := func(r *removal) bool { return r.topicID == topicID && c.keeps(r) }
		keeps := !exists && slices.ContainsFunc(v.removals[q.name], kept)
		former[v] = !v.manifestStamp.stored.IsZero() && !lists(v) && !keeps
	}
	return former
}

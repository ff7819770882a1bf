package catalog

import (
	"cmp"
	"slices"
)

// leftovers identifies the objects that are about to be deleted, because the brokers have removed the
// replicas that they belonged to. The zero value identifies none.
type leftovers struct {
	volumes   map[*Volume]bool     // those without a replica
	referrers map[string][]*Volume // by the stem of a shared upload
}

// ofVolume returns why the private uploads and the tail of a volume are unusable, or "".
func (l leftovers) ofVolume(v *Volume) string {
	if l.volumes[v] {
		return whyDeleted
	}
	return ""
}

// ofUpload returns why an upload is unusable, or "". by is the volume of a private upload.
func (l leftovers) ofUpload(u *upload, by *Volume) string {
	if u.private != nil {
		return l.ofVolume(by)
	}
	referrers := l.referrers[u.stem]
	if len(referrers) == 0 || slices.ContainsFunc(referrers, func(v *Volume) bool { return !l.volumes[v] }) {
		return ""
	}
	return whyDeleted
}

// HasReplica reports whether the volume has a partition of a topic that Kafka has created.
func (v *Volume) HasReplica(partition string) bool {
	return slices.ContainsFunc(v.dirs[partition], func(d *directory) bool { return d.current && d.topicID != "" })
}

// formerReplicas returns the volumes whose manifests do not list a partition. If no volume lists it,
// the topic is deleted, and the volumes that keep it for backup.keep_deleted are left out.
func (c *Catalog) formerReplicas(name, topicID string) map[*Volume]bool {
	if topicID == "" {
		return nil
	}
	lists := func(v *Volume) bool {
		return slices.ContainsFunc(v.dirs[name], func(d *directory) bool { return d.current && cmp.Or(d.topicID, topicID) == topicID })
	}
	exists := slices.ContainsFunc(c.volumes, func(v *Volume) bool { return !v.Clone() && lists(v) })
	former := map[*Volume]bool{}
	for _, v := range c.volumes {
		keeps := !exists && slices.ContainsFunc(v.removals[name], func(r *removal) bool { return r.topicID == topicID && c.keeps(r) })
		former[v] = !v.manifestStamp.stored.IsZero() && !lists(v) && !keeps
	}
	return former
}

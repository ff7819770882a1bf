package gc

import (
	"context"
	"fmt"
	"path"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
)

// keeps reports whether an upload stays because a volume needs it, and counts it. Uploads that the
// current volume has adopted from an earlier volume are not counted, because it now owns them.
func (p *Plan) keeps(s *survey, stem string, count bool) bool {
	v := s.needed[stem]
	if v != nil && v != s.volumes[0].Volume && count {
		p.Kept[v.Name]++
	}
	return v != nil
}

// addShared plans the removal of the volumes' references, and returns the uploads that leave their
// logs.
func (p *Plan) addShared(s *survey) (deletions []deletedUpload) {
	if len(s.volumes) == 0 {
		return nil
	}
	last := s.lastOfCluster()
	inUse := s.groupsOfOthers()
	for _, v := range s.volumes {
		p.Foreign = append(p.Foreign, v.own.foreign...)
		p.addMembers(s, v)
	}
	p.Foreign = append(p.Foreign, s.shared.foreign...)

	// The claim of an abandoned upload is left to the sweep, unless no member remains. Attached
	// topics may still use the cluster's own group, but upload nothing into it.
	for _, key := range s.shared.claims {
		group := bucket.SharedDirOf(key)
		hasNoUploaders := path.Base(group) == bucket.GroupOf(s.cluster) || !inUse[group]
		if last && hasNoUploaders {
			p.first = append(p.first, key)
		}
	}

	for _, u := range s.shared.uploads {
		stem := string(u.stem)
		ours, others := u.count()
		users := s.users(u)
		p.noteReferences(u)
		// The sweep of any member deletes uploads without a reference. gc deletes those that an
		// interrupted run may have left, and all of them if no member remains.
		unswept := last && !inUse[bucket.SharedDirOf(stem)]
		mayDelete := !u.outside && (!p.Clone || unswept)
		orphan := len(u.refs) == 0 && mayDelete &&
			(u.pendingDeletion || unswept || (s.earlier == nil && len(users) > 0))
		if (ours == 0 && !orphan) || p.keeps(s, stem, ours > 0) {
			continue
		}
		if u.newerVersionKey != "" {
			s.refuseNewerVersion(u.newerVersionKey)
		}
		if len(users) == 0 {
			users = s.volumes[:1]
		}
		p.addReleases(u, users, mayDelete)
		p.References += int64(ours)
		if others == 0 && mayDelete {
			p.countShared(u)
		}
		if u.size > 0 && s.leavesLogs(u) {
			deletions = append(deletions, deletedUpload{stem: stem, dir: u.partition, start: u.start})
		}
	}
	return deletions
}

// addOrphans plans the deletion of the uploads without a reference in the group of a cluster that has no volume
// left. A volume that had attached them leaves their deletion to the group's members, and there may be none.
func (p *Plan) addOrphans(ctx context.Context, s *survey) error {
	group := bucket.GroupDir(s.SharePrefix, bucket.GroupOf(p.Cluster))
	if err := s.shared.list(ctx, s.Options, group+"/", false); err != nil {
		return fmt.Errorf("shared objects: %w", err)
	}
	p.Foreign = s.shared.foreign
	for _, u := range s.shared.uploads {
		s.uploads[string(u.stem)] = u
	}
	if err := s.findNeeded(ctx); err != nil {
		return err
	}

	author := &removal{own: &ownObjects{dir: group}} // of the deletion notices
	for _, u := range s.shared.uploads {
		if len(u.refs) > 0 || s.needed[string(u.stem)] != nil {
			continue
		}
		if u.newerVersionKey != "" {
			s.refuseNewerVersion(u.newerVersionKey)
		}

		author.releases = append(author.releases, share.Release{Upload: u.stem})
		p.noteActivity(u.stored)
		p.countShared(u)
	}

	if len(author.releases) > 0 {
		p.volumes = []*removal{author}
	}
	return nil
}

// countShared counts an upload that the plan deletes.
func (p *Plan) countShared(u *upload) {
	if u.size > 0 {
		p.counted[u.stem] = true
		p.SharedSegments++
		p.SharedBytes += u.size
	}
}

// addMembers plans the removal of a volume's member objects.
func (p *Plan) addMembers(s *survey, v *removal) {
	if s.earlier != nil {
		return
	}
	for dir, keys := range s.shared.members {
		if v.isName(dir) {
			p.first = append(p.first, keys...)
		}
	}
	for _, key := range s.shared.outsideMembers {
		if key == share.MemberKey(bucket.SharedDirOf(key), v.own.dir) {
			p.first = append(p.first, key)
		}
	}
}

// noteReferences notes the references that tierfs did not write. It also dates a volume of which
// only references are left.
func (p *Plan) noteReferences(u *upload) {
	for _, r := range u.refs {
		if r.of == nil && r.by.Volume == "" && !u.outside {
			p.Foreign = append(p.Foreign, r.key)
		}
		if r.of != nil && r.of.own.seen.IsZero() {
			p.noteActivity(r.stored)
		}
	}
}

// addReleases plans the removal of the volumes' references on an upload. If the upload may be deleted,
// it gets one release, which runs after its other references are dropped.
func (p *Plan) addReleases(u *upload, users []*removal, mayDelete bool) {
	folder := path.Dir(string(u.stem))
	for _, v := range users {
		p.guard.users[folder] = append(p.guard.users[folder], v.claim)
	}
	if len(u.refs) == 0 {
		users[0].releases = append(users[0].releases, share.Release{Upload: u.stem})
	}
	for _, r := range u.refs {
		release := share.Release{Upload: u.stem, RefID: r.id, Shift: r.by.Shift}
		switch {
		case r.of == nil:
		case mayDelete:
			r.of.releases = append(r.of.releases, release)
			mayDelete = false
		default:
			r.of.drops = append(r.of.drops, release)
		}
	}
}

// addOwn plans the removal of the objects below the volumes' names, and returns their private uploads.
func (p *Plan) addOwn(s *survey) (deletions []deletedUpload) {
	var all ownObjects
	for _, v := range s.volumes {
		for _, o := range v.own.private {
			stem, k := v.own.parse(o)
			isSegment := k.Suffix == bucket.LogSuffix
			if p.keeps(s, stem, isSegment) {
				continue
			}
			all.private = append(all.private, o)
			if isSegment {
				deletions = append(deletions, deletedUpload{stem: stem, dir: k.Path, start: k.Start})
			}
		}
		all.indexes = append(all.indexes, v.own.indexes...)
		all.packs = append(all.packs, v.own.packs...)
		all.manifests = append(all.manifests, v.own.manifests...)
		all.heartbeats = append(all.heartbeats, v.own.heartbeats...)
		all.owner = append(all.owner, v.own.owner...)
	}
	segmentsStay := false
	for _, v := range p.Reformatted {
		all.indexes = append(all.indexes, v.indexes...)
		all.packs = append(all.packs, v.packs...)
		segmentsStay = segmentsStay || !v.Until.IsZero()
	}

	// The indexes go before their packs, or an interrupted run would leave the appearance of a loss.
	// The recovery points go before the objects that name their cluster, of which a summary is the last.
	p.batches = [][]object{all.private, s.points, all.indexes, all.packs, all.manifests}
	if p.notice != "" && !segmentsStay { // the cluster now has no topic that a drill could check
		p.batches = append(p.batches, []object{{key: p.notice}})
	}
	if len(p.Kept)+len(p.KeptTails) == 0 { // otherwise the volumes stay in the list, for a later run
		p.batches = append(p.batches, all.heartbeats, all.owner, s.summaries)
	}
	for _, o := range s.commands { // a later command may reuse the key, so its deletion must not wait
		p.first = append(p.first, o.key)
	}
	for _, batch := range append([][]object{s.commands}, p.batches...) {
		for _, o := range batch {
			if o.key != p.notice { // the run itself writes that one
				p.Objects, p.Bytes = p.Objects+1, p.Bytes+o.size
			}
		}
	}
	return deletions
}

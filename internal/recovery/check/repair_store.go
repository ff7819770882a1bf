package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// writeRegistration writes an entry that was rebuilt from a source in the store. It returns false if a
// directory has the name, which the check reports.
func (r *repairer) writeRegistration(inc marker.Incarnation, reg bucket.Registration, source string) (bool, error) {
	err := r.step("registry", func() error { return backing.WriteRegistration(r.partitions, inc, reg) })
	if errors.Is(err, unix.EISDIR) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	r.c.registry[inc] = reg
	r.Repaired(path.Join(backing.StateDir, backing.PartitionsDir, inc.String()), "rebuilt this missing or damaged entry from "+source+" in the store")
	return true, nil
}

// register rebuilds the registry entry of an incarnation from the keys in the store, and reports
// whether the store has such keys. at is the directory in which the incarnation was found, or "" if
// unknown. If shared is set, the entry must include the location of shared objects.
func (r *repairer) register(inc marker.Incarnation, at string, shared bool) (bool, error) {
	dirs, _, err := backing.StoreDirs(r.Root, r.Prefix)
	if err != nil {
		return false, err
	}
	if r.mayBeAttached(inc, at) {
		return r.registerFromManifest(dirs, inc)
	}
	for _, dir := range dirs {
		reg, err := r.keysOf(dir, inc, at)
		if err != nil {
			return false, err
		}
		if path := cmp.Or(reg.Path, at); path != "" {
			reg.Shared, err = r.sharedKey(path)
			if err != nil {
				return false, err
			}
		}
		if reg.Prefix == "" && reg.Shared != "" && dir == dirs[len(dirs)-1] { // all its objects are shared
			reg.Prefix = bucket.PartitionKey("", dirs[0], at, inc)
			reg.Path = at
		}
		if reg.Prefix == "" || (shared && reg.Shared == "") {
			continue
		}
		if r.Rules != nil {
			reg.Layout = r.Rules.Kind()
		}

		if at != "" && reg.Shared != "" {
			if all, err := r.takeReferences(at, inc, reg, dirs); !all || err != nil {
				return false, err
			}
		}

		return r.writeRegistration(inc, reg, "the keys")
	}
	return false, nil
}

// keysOf searches the volume's key directory dir for the keys of an incarnation. The Prefix of the
// result is empty if there are none.
func (r *repairer) keysOf(dir string, inc marker.Incarnation, at string) (reg bucket.Registration, err error) {
	if at != "" { // most directories have not been renamed
		prefix := bucket.PartitionKey("", dir, at, inc)
		_, exists, err := bucket.PagerBelow(r.Store, prefix).Peek(r.ctx)
		if err != nil {
			return reg, fmt.Errorf("list %s: %w", prefix, err)
		}
		if exists {
			return bucket.Registration{Prefix: prefix, Path: at}, nil
		}
	}
	list := bucket.PagerBelow(r.Store, dir)
	for o, err := range list.Objects(r.ctx) {
		if err != nil {
			return reg, fmt.Errorf("list %s: %w", dir, err)
		}
		s, ok := bucket.ParseKey(dir, o.Key)
		if !ok {
			continue
		}
		if s.Incarnation == inc {
			return bucket.Registration{Prefix: s.RegistrationPrefix(dir), Path: s.Path}, nil
		}
		list.SkipDirectory(s.RegistrationPrefix(dir))
	}
	return reg, nil
}

// RebuildPartitionFiles recreates the damaged .tierfs-partition files as [Repair] does, and reports whether
// there were any. Like [MarkDamaged], it is safe on a directory on which the broker may be running.
func RebuildPartitionFiles(ctx context.Context, o RepairOptions) (damaged bool, err error) {
	r := &repairer{RepairOptions: o, ctx: ctx}
	if _, err := r.checkState(); err != nil {
		return false, err
	}

	_, err = r.eachDirectory(func(dir int, at string) error {
		l, err := r.c.scan(dir, at)
		if err != nil || !slices.ContainsFunc(l.findings, func(f Finding) bool { return f.Kind == BadPartition }) {
			return err
		}
		damaged = true

		done, err := r.rebuildPartitionFile(dir, l)
		if err == nil && done != "" {
			r.Repaired(path.Join(at, backing.PartitionFile), done)
		}
		return err
	})
	return damaged, err
}

// rebuildPartitionFile recreates .tierfs-partition if all markers in the directory have the same
// incarnation.
func (r *repairer) rebuildPartitionFile(dir int, l *dirScan) (string, error) {
	otherIncarnation := func(rec markerFile) bool { return rec.Incarnation != l.markerFiles[0].Incarnation }
	if len(l.markerFiles) == 0 || slices.ContainsFunc(l.markerFiles, otherIncarnation) {
		return "", nil
	}
	state := backing.PartitionState{Incarnation: l.markerFiles[0].Incarnation.String()}
	if reg, err := r.c.registration(l.markerFiles[0].Incarnation); reg.Shift != 0 || err != nil {
		state.Incarnation = "" // new uploads need an incarnation without a shift, which a mount generates
	}
	return "rebuilt this damaged file from the partition's markers",
		r.step("partition", func() error { return backing.WriteReadableJSON(dir, backing.PartitionFile, state) })
}

// rebuildMarker recreates the damaged marker of a remote segment from the metadata of its object,
// provided that exactly one upload matches.
func (r *repairer) rebuildMarker(dir int, l *dirScan, name string) (string, error) {
	start, suffix, ok := segment.ParseBaseOffset(name)
	var st unix.Stat_t
	// a larger file may contain segment data
	if err := linux.Stat(dir, name, &st); err != nil || !ok || suffix != backing.RemoteSuffix || st.Size > marker.Size {
		return "", err
	}
	incarnations := map[marker.Incarnation]bool{}
	var own marker.Incarnation
	if state, err := backing.ReadPartition(dir); err == nil && !state.ID().IsZero() {
		own = state.ID()
		incarnations[own] = true
	}
	for _, rec := range l.markerFiles {
		incarnations[rec.Incarnation] = true
	}
	for inc, reg := range r.c.registry {
		if reg.Shift != 0 && reg.Path == r.replicaPath(l.path) {
			incarnations[inc] = true
		}
	}
	var found []marker.Marker
	for inc := range incarnations {
		markers, err := r.uploadsOf(inc, start)
		if err != nil {
			return "", err
		}
		shared, err := r.referencedUploads(r.c.registry[inc], inc, start)
		if err == nil && bucket.Truncated(path.Base(r.c.registry[inc].Shared)) {
			shared, err = r.withoutOtherPartitions(l.path, own, shared)
		}
		if err != nil {
			return "", err
		}
		found = append(append(found, markers...), shared...)
	}
	found, err := r.withoutOtherTopics(dir, found)
	if err != nil {
		return "", err
	}
	if len(found) != 1 || !fits(l, found[0]) {
		return "", nil
	}
	return "rebuilt this damaged marker from the metadata of its object",
		r.step("marker", func() error { return overwrite(dir, name, found[0], &st) })
}

// fits reports whether a segment ends before the next one in the directory begins.
func fits(l *dirScan, rec marker.Marker) bool {
	for name := range l.files {
		start, suffix, ok := segment.ParseBaseOffset(name)
		if ok && (suffix == bucket.LogSuffix || suffix == backing.RemoteSuffix) &&
			start > rec.Start && start <= rec.End {
			return false
		}
	}
	return true
}

// uploadsOf returns markers for the complete uploads of a segment that are in the store and have no
// tombstone.
func (r *repairer) uploadsOf(inc marker.Incarnation, start uint64) (found []marker.Marker, err error) {
	partition, ok := r.c.registry[inc]
	if !ok {
		return nil, nil
	}
	prefix := partition.Prefix + "/" + segment.FormatBaseOffset(start) + "-"
	for u, err := range bucket.PagerOf(r.Store, prefix).Uploads(r.ctx) {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", prefix, err)
		}
		if !u.Has(bucket.KindLog) {
			continue
		}
		key := u.Stem.Log()
		info, err := r.Store.Head(r.ctx, key)
		if errors.Is(err, objstore.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("look for %s: %w", key, err)
		}
		rec, err := remote.MarkerOf(info.Metadata)
		matches := err == nil && partition.Key(rec, bucket.LogSuffix) == key && rec.Incarnation == inc
		if !matches || remote.StoredSize(rec) != info.Size {
			continue
		}
		usable, err := r.lacksTombstone(rec)
		if err != nil {
			return nil, err
		}
		if usable {
			found = append(found, rec)
		}
	}
	return found, nil
}

// overwrite writes rec into an existing file, which keeps its inode, owner, mode and times.
func overwrite(dir int, name string, rec marker.Marker, was *unix.Stat_t) error {
	fd, err := linux.Open(dir, name, unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return backing.OverwriteMarker(fd, rec, linux.TimesOf(was))
}

package check

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// fetchSidecars downloads the missing sidecar files of the remote segment whose marker is name. If
// replace is set, it also overwrites an existing index.
func (r *repairer) fetchSidecars(dir int, name string, replace bool) (string, error) {
	rec, err := marker.Read(dir, name)
	if err != nil {
		return "", err
	}
	partition, ok := r.c.registry[rec.Incarnation]
	if !ok || r.Rules == nil {
		return "", nil
	}
	files, err := remote.Of(partition, rec).SidecarFiles(r.ctx, r.c.Store)
	index := r.Rules.IndexSuffix()
	if err != nil || int64(len(files[index])) != rec.IndexSize {
		return "", err
	}
	var like unix.Stat_t
	if err := linux.Stat(dir, name, &like); err != nil {
		return "", err
	}
	stem := strings.TrimSuffix(name, backing.RemoteSuffix)
	var done []string
	// Write the index last, because a check detects only a missing index.
	for _, suffix := range append(without(r.Rules.SidecarSuffixes(), index), index) {
		exists, err := linux.Exists(dir, stem+suffix)
		if err != nil {
			return "", err
		}
		keep := exists && (!replace || suffix != index)
		if files[suffix] == nil || keep {
			continue
		}
		create := func() error { return createLike(dir, stem+suffix, files[suffix], &like) }
		if err := r.step("beside", create); err != nil {
			return "", err
		}
		done = append(done, suffix)
	}
	if len(done) == 0 {
		return "", nil
	}
	return "downloaded the missing or damaged files from the store: " + strings.Join(done, ", "), nil
}

func without(list []string, one string) (out []string) {
	for _, s := range list {
		if s != one {
			out = append(out, s)
		}
	}
	return out
}

// createLike atomically writes a file with the owner and mode of like.
func createLike(dir int, name string, content []byte, like *unix.Stat_t) error {
	var id [8]byte
	rand.Read(id[:])
	temp := durable.TempPrefix + hex.EncodeToString(id[:])
	fd, err := linux.Open(dir, temp, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	_, err = linux.Writer(fd).WriteAt(content, 0)
	err = errors.Join(linux.PathError("write", name, err), unix.Close(fd))
	if err == nil {
		err = likeFile(dir, temp, like)
	}
	if err == nil {
		err = linux.Rename(dir, temp, dir, name, 0)
	}
	if err != nil {
		return errors.Join(err, linux.Unlink(dir, temp, 0))
	}
	return durable.SyncDir(dir)
}

// repairIndex replaces an index that does not match its segment. The index of a local segment is
// removed instead.
func (r *repairer) repairIndex(dir int, index string) (string, error) {
	stem := strings.TrimSuffix(index, path.Ext(index))
	isRemote, errRemote := linux.Exists(dir, stem+backing.RemoteSuffix)
	isLocal, errLocal := linux.Exists(dir, stem+bucket.LogSuffix)
	switch {
	case errRemote != nil || errLocal != nil:
		return "", errors.Join(errRemote, errLocal)
	case isRemote:
		return r.fetchSidecars(dir, stem+backing.RemoteSuffix, true)
	case !isLocal:
		return "", nil
	}
	unlink := func() error { return durable.Unlink(dir, index) }
	return "removed this index, which did not match its segment; the broker rebuilds it", r.step("index", unlink)
}

// findLeftovers collects the markers of a directory whose segments the broker has deleted. It skips
// a marker between two existing segments, because that segment may have been lost in another way.
func (r *repairer) findLeftovers(dir int, l *dirScan) {
	starts := segmentStarts(l.files)
	for _, rec := range l.markerFiles {
		visible, ok := backing.VisibleOfUploaded(rec.name)
		if !ok || l.files[visible] || l.files[backing.RemoteName(visible)] || len(starts) == 0 ||
			(rec.Start >= starts[0] && rec.Start <= starts[len(starts)-1]) {
			continue
		}
		isHole := l.files[segment.FormatBaseOffset(rec.Start)+bucket.IndexSuffix]
		if isHole || backing.ReadDamage(dir, visible).IsRemoval() {
			continue
		}
		r.leftovers = append(r.leftovers, leftover{l.path, rec.name, rec.Marker})
	}
}

// tombstoneLeftovers turns the leftovers into tombstones, as a mount does. If another marker refers
// to the same upload, the leftover is only removed.
func (r *repairer) tombstoneLeftovers(dirs []string) error {
	if len(r.leftovers) == 0 {
		return nil
	}
	named := map[string]bool{}
	for _, at := range dirs {
		err := inDir(r.Root, path.Join(".", at), func(fd int) error {
			l, err := r.c.scan(fd, at)
			if err != nil {
				return err
			}
			for _, rec := range l.markerFiles {
				if !r.isLeftover(at, rec.name) {
					named[backing.UploadFile(rec.Marker)] = true
				}
			}
			return r.ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	for _, one := range r.leftovers {
		err := inDir(r.Root, path.Join(".", one.dir), func(dir int) error {
			if named[backing.UploadFile(one.rec)] {
				return r.step("leftover", func() error { return durable.Unlink(dir, one.name) })
			}
			return r.tombstone(dir, one.name, one.rec)
		})
		if err != nil {
			return err
		}
		r.Repaired(path.Join(one.dir, one.name), "removed this leftover of an upload that is no longer needed")
	}
	return nil
}

func (r *repairer) isLeftover(dir, name string) bool {
	for _, one := range r.leftovers {
		if one.dir == dir && one.name == name {
			return true
		}
	}
	return false
}

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

const (
	archiveTopic = "archive"
	// storeAttribute is the extended attribute in which the fs store keeps an object's metadata.
	storeAttribute = "user.tierfs"
	// unread is the access time of an object that no process has read, in seconds since 1970.
	unread = 1
)

func archiveDir(partition int) string { return fmt.Sprint(archiveTopic, "-", partition) }

// archive fills an fs store with the topic of a cluster that no longer runs. A mount uploads the
// first partition. The others are copies of its objects, which is much faster.
func archive(ctx context.Context, b bench, store rig.Store, partitions int) error {
	state, volume, first, err := uploadFirstPartition(ctx, b, store)
	if err != nil {
		return err
	}
	reg := first.Registry[first.Incarnation]
	objects, err := readObjects(filepath.Join(store.Root, reg.Shared))
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(runtime.NumCPU())
	for p := range partitions {
		m := first
		name := archiveDir(p)
		if p > 0 {
			m = renamedManifest(first, name)
		}
		volume.Partitions[m.Incarnation] = name
		volume.Logs[name] = volume.Logs[first.Path]
		g.Go(func() error {
			return errors.Join(ctx.Err(), writeManifest(filepath.Join(state, "manifest-"+m.Incarnation), m),
				writeObjects(filepath.Join(store.Root, m.Registry[m.Incarnation].Shared), objects))
		})
	}
	return joined(g.Wait(), writeManifest(filepath.Join(state, "manifest"), volume))
}

// uploadFirstPartition returns the manifests of a volume with one partition, and their directory.
func uploadFirstPartition(ctx context.Context, b bench, store rig.Store) (state string, vm bucket.VolumeManifest, m bucket.Manifest, err error) {
	v := &volume{backingDir: filepath.Join(store.Root+"-source", "data")}
	checkpoint := fmt.Appendf(nil, "0\n1\n%s 0 %d\n", archiveTopic, attachSegments)
	files := archivedPartition()
	files[bucket.TopicFile] = []byte("version: 0\ntopic_id: dG9waWMtdG9waWMtdG9waQ")
	partition := filepath.Join(v.backingDir, archiveDir(0))
	err = errors.Join(writeFiles(partition, files), writeFiles(v.backingDir, map[string][]byte{
		bucket.MetaFile:                    []byte("version=1\nnode.id=1\ncluster.id=YXJjaGl2ZS1hcmNoaXZlLQ\n"),
		"recovery-point-offset-checkpoint": checkpoint, bucket.WatermarkFile: checkpoint,
	}))
	if err != nil {
		return "", vm, m, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	if err := v.mount(ctx, b, store, "", "[housekeeping]\nmanifest_upload_interval = \"1 s\"\n"); err != nil {
		return "", vm, m, err
	}
	err = until(ctx, 100*time.Millisecond, func() (_ bool, err error) {
		found, _ := filepath.Glob(filepath.Join(store.Root, "*", "*", backing.StateDir, "manifest*")) // the pattern is valid
		if len(found) != 2 {
			return false, nil
		}
		state = filepath.Dir(found[0])
		if vm, err = readManifest[bucket.VolumeManifest](found[0]); err == nil {
			m, err = readManifest[bucket.Manifest](found[1])
		}
		return m.Next == attachSegments && len(vm.Partitions) == 1, err
	})
	return state, vm, m, err
}

// archivedPartition returns the files of one partition, by name, except for its topic id.
func archivedPartition() map[string][]byte {
	files := map[string][]byte{
		bucket.LeaderEpochFile:                                 []byte("0\n1\n0 0\n"),
		segment.FormatBaseOffset(attachSegments) + ".log":      nil,
		segment.FormatBaseOffset(attachSegments) + ".snapshot": kafka.EmptySnapshot(),
	}
	now := time.Now()
	for offset := range uint64(attachSegments) {
		stem := segment.FormatBaseOffset(offset)
		files[stem+".log"] = kafka.EncodeBatch(offset, now, [][]byte{make([]byte, 1024)})
		files[stem+".index"] = nil
		files[stem+".timeindex"] = append(binary.BigEndian.AppendUint64(nil, uint64(now.UnixMilli())), 0, 0, 0, 0)
	}
	return files
}

// renamedManifest returns the manifest of a copy of a partition.
func renamedManifest(m bucket.Manifest, name string) bucket.Manifest {
	inc := marker.NewIncarnation()
	reg := m.Registry[m.Incarnation]
	rename := strings.NewReplacer(m.Path, name, m.Incarnation, inc.String()).Replace
	reg.Prefix, reg.Shared, reg.Path = rename(reg.Prefix), rename(reg.Shared), name
	m.Path, m.Incarnation, m.Registry = name, inc.String(), map[string]bucket.Registration{inc.String(): reg}
	m.Records = append(bucket.Markers(nil), m.Records...)
	for i := range m.Records {
		m.Records[i].Incarnation = inc
	}
	return m
}

func readManifest[M bucket.Manifest | bucket.VolumeManifest](path string) (m M, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return m, err
	}
	return bucket.DecodeManifest[M](content)
}

// writeManifest writes a new file, because the attribute of an existing one has its old checksum.
func writeManifest[M bucket.Manifest | bucket.VolumeManifest](path string, m M) error {
	content, err := bucket.EncodeManifest(m)
	return errors.Join(err, os.RemoveAll(path), os.WriteFile(path, content, 0o600))
}

// storedObject is a file of an fs store.
type storedObject struct {
	path               string // relative to the partition's directory
	content, attribute []byte
}

func readObjects(dir string) (objects []storedObject, err error) {
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		attribute := make([]byte, 4096)
		n, err := unix.Getxattr(path, storeAttribute, attribute)
		if err != nil {
			return err
		}
		content, err := os.ReadFile(path)
		objects = append(objects, storedObject{path[len(dir):], content, attribute[:n]})
		return err
	})
	return objects, err
}

// writeObjects writes objects without syncing them, and marks them as unread.
func writeObjects(dir string, objects []storedObject) error {
	for _, o := range objects {
		path := dir + o.path
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, o.content, 0o600),
			unix.Setxattr(path, storeAttribute, o.attribute, 0), os.Chtimes(path, time.Unix(unread, 0), time.Time{}))
		if err != nil {
			return err
		}
	}
	return nil
}

// checkUnread fails if any process has read a segment other than the first of a partition, in which
// Kafka looks up the log start offset. It uses the access times, which a HEAD does not change.
func checkUnread(store rig.Store) error {
	sidecars := 0
	err := filepath.WalkDir(store.Root, func(path string, _ fs.DirEntry, err error) error {
		suffix := filepath.Ext(path)
		if err != nil || (suffix != bucket.LogSuffix && suffix != bucket.SidecarSuffix) {
			return err
		}
		var st unix.Stat_t
		switch err := unix.Stat(path, &st); {
		case err != nil || st.Atim.Sec == unread:
			return err
		case suffix == bucket.SidecarSuffix:
			sidecars++
		case !strings.Contains(path, "/"+segment.FormatBaseOffset(0)+"-"):
			return fmt.Errorf("the attach has read the records of %s", path)
		}
		return nil
	})
	if err == nil && sidecars == 0 { // an attach reads all of them
		err = fmt.Errorf("the file system of %s records no access times; mount it without noatime", store.Root)
	}
	return err
}

func writeFiles(dir string, files map[string][]byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

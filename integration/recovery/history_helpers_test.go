//go:build system

package recovery

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
)

// baseOffsets returns those of the segments in a directory, ascending.
func baseOffsets(f *fixture.Node, dir string) (bases []int64) {
	f.T.Helper()
	entries, err := os.ReadDir(dir)
	f.Must(err)
	for _, e := range entries {
		if stem, suffix, _ := strings.Cut(e.Name(), "."); suffix == "log" || suffix == "remote" {
			base, err := strconv.ParseInt(stem, 10, 64)
			f.Must(err)
			bases = append(bases, base)
		}
	}
	return bases
}

// basesOf returns the base offsets of partition 0 of a topic. The last is the active segment's.
func basesOf(f *fixture.Node, topic string) []int64 {
	f.T.Helper()
	return baseOffsets(f, filepath.Join(f.View(), topic+"-0"))
}

// manifests decodes the manifests of a volume whose keys contain name and end in suffix.
func manifests[M bucket.Manifest | bucket.VolumeManifest](f *fixture.Node, volume, name, suffix string) (all []M) {
	f.T.Helper()
	keys, err := f.Store.Objects("tierfs/"+volume+"/"+backing.StateDir+"/"+name, suffix)
	f.Must(err)
	for key := range keys {
		raw, err := os.ReadFile(filepath.Join(f.Store.Root, key))
		if os.IsNotExist(err) {
			continue // the server is replacing it
		}
		f.Must(err)
		m, err := bucket.DecodeManifest[M](raw)
		f.Must(err)
		all = append(all, m)
	}
	return all
}

// awaitManifest waits until a volume's manifests describe a topic's segments between these bases.
func awaitManifest(f *fixture.Node, volume, topic string, bases []int64) {
	f.T.Helper()
	f.Eventually("volume "+volume+" has described "+topic, func() (bool, error) {
		listed := slices.ContainsFunc(manifests[bucket.VolumeManifest](f, volume, "", "manifest"), func(m bucket.VolumeManifest) bool {
			return slices.Contains(slices.Collect(maps.Values(m.Partitions)), topic+"-0")
		})
		return listed && slices.ContainsFunc(manifests[bucket.Manifest](f, volume, "manifest-", ""), func(m bucket.Manifest) bool {
			return m.Path == topic+"-0" && len(m.Records) == len(bases)-1 && int64(m.Next) == bases[len(bases)-1]
		}), nil
	})
}

// archiveTopics uploads and evicts the sealed segments, and waits for the manifests of these
// topics.
func archiveTopics(f *fixture.Node, topics ...string) {
	f.T.Helper()
	for _, topic := range topics {
		f.Eventually("the sealed segments of "+topic+" are evicted", func() (bool, error) {
			if len(fixture.WithPrefix(f.Remote(), topic+"-0/")) != len(basesOf(f, topic))-1 {
				f.Must(f.Checkpointed(f.Ctx))
				f.Tierfs("evict", "--all", "--topic", topic, f.View())
			}
			return len(fixture.WithPrefix(f.Remote(), topic+"-0/")) == len(basesOf(f, topic))-1, nil
		})
		awaitManifest(f, f.Status().Volume, topic, basesOf(f, topic))
	}
}

package mountctl

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/mountinfo"
)

// IsBareName reports whether an argument is the name of a topic or a partition rather than a path.
func IsBareName(arg string) bool {
	if !filepath.IsLocal(arg) || arg == "." || strings.HasPrefix(arg, "./") {
		return false
	}
	_, _, err := mountinfo.Find(arg)
	return err != nil
}

// SelectPartitions returns the partitions of a topic or below a directory, or all for "", sorted by
// topic and number.
func SelectPartitions(all []admin.TopicPartition, name string) ([]admin.TopicPartition, error) {
	list := []admin.TopicPartition{}
	topics := []string(nil)
	for _, t := range all {
		if name == "" || t.Topic == name || strings.HasPrefix(t.Path, name+"/") {
			list = append(list, t)
		}
		topics = append(topics, t.Topic)
	}
	if len(list) == 0 && name != "" {
		advice := "ls takes one name, not a pattern or a list"
		if !strings.ContainsAny(name, `*?^$|,()[]+\`) {
			advice = config.SuggestPattern(name, topics)
		}
		problem := human.WithAdvice("there is no partition or topic with this name", advice)
		return nil, errors.New(problem + "; `tierfs ls` on the mount point lists them")
	}
	slices.SortFunc(list, func(a, b admin.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(len(a.Path), len(b.Path)), cmp.Compare(a.Path, b.Path))
	})
	return list, nil
}

// UpdateSizes corrects the sizes of the segments that are being written. With the write-back cache,
// the daemon does not see the latest writes, and it would deadlock if it called stat on its own
// mount. This process can call stat safely.
func UpdateSizes(partition string, list []admin.Segment) {
	for i := range list {
		s := &list[i]
		if s.State != "active" && s.State != "sealed" {
			continue
		}
		// fails if just deleted
		if seen, err := os.Lstat(filepath.Join(partition, s.Stem+storefmt.LogSuffix)); err == nil {
			s.Size = seen.Size()
		}
	}
}

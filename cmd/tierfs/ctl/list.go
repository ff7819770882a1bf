package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// Listing is the result of [List]. It has Segments if the path is a partition, and otherwise
// Partitions.
type Listing struct {
	IsPartition bool
	Segments    []admin.Segment
	Partitions  []admin.TopicPartition
	// Unread counts the directories that the mount has not read yet. It may be set together with an
	// error.
	Unread int64
}

// List lists the segments of the partition at path. If there is none, it lists the partitions of the
// topic with that name, or those in that directory.
func List(ctx context.Context, runDir, path string) (Listing, error) {
	c, subpath, err := admin.Connect(runDir, path)
	if err != nil {
		return Listing{}, err
	}
	if subpath != "" {
		segments, err := c.Segments(ctx, subpath)
		if err == nil {
			updateSizes(path, segments)
			return Listing{IsPartition: true, Segments: segments}, nil
		}
		if !errors.Is(err, admin.ErrNotFound) {
			return Listing{}, err
		}
	}
	all, err := c.Partitions(ctx)
	if err != nil {
		return Listing{}, fmt.Errorf("%s: list the partitions: %w", path, err)
	}
	list := Listing{Unread: all.Unread}
	list.Partitions, err = selectPartitions(all.Partitions, subpath)
	if err != nil {
		return list, fmt.Errorf("%s: %w", path, err)
	}
	return list, nil
}

// IsBareName reports whether an argument is the name of a topic or a partition rather than a path.
func IsBareName(arg string) bool {
	if !filepath.IsLocal(arg) || arg == "." || strings.HasPrefix(arg, "./") {
		return false
	}
	_, _, err := mountinfo.Find(arg)
	return err != nil
}

// selectPartitions returns the partitions of a topic or below a directory, or all for "", sorted by
// topic and number.
func selectPartitions(all []admin.TopicPartition, name string) ([]admin.TopicPartition, error) {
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

// updateSizes corrects the sizes of the segments that are being written. With the write-back cache,
// the daemon does not see the latest writes, and it would deadlock if it called stat on its own
// mount. This process can call stat safely.
func updateSizes(partition string, list []admin.Segment) {
	for i := range list {
		s := &list[i]
		if s.State != "active" && s.State != "sealed" {
			continue
		}
		// fails if just deleted
		if seen, err := os.Lstat(filepath.Join(partition, s.Stem+bucket.LogSuffix)); err == nil {
			s.Size = seen.Size()
		}
	}
}

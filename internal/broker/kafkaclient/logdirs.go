package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LogDir is a log directory as its broker reports it.
type LogDir struct {
	Path     string
	Offline  bool // it has failed
	Cordoned bool // it is in cordoned.log.dirs, which Kafka has from version 4.3 on
}

// Usable reports whether Kafka creates new replicas in the directory.
func (d LogDir) Usable() bool { return d.Obstacle() == "" }

// Obstacle returns "offline" or "cordoned", or "" for a usable directory.
func (d LogDir) Obstacle() string {
	switch {
	case d.Offline:
		return "offline"
	case d.Cordoned:
		return "cordoned"
	}
	return ""
}

// LogDirs are the log directories of one broker, sorted by path.
type LogDirs []LogDir

// Find returns the directory with a path.
func (dirs LogDirs) Find(path string) (_ LogDir, found bool) {
	for _, d := range dirs {
		if d.Path == path {
			return d, true
		}
	}
	return LogDir{}, false
}

// Usable returns the paths in which Kafka creates new replicas. Kafka assigns no new replica to a
// broker that has none.
func (dirs LogDirs) Usable() (paths []string) {
	for _, d := range dirs {
		if d.Usable() {
			paths = append(paths, d.Path)
		}
	}
	return paths
}

// Obstacles describes the other directories, as in "/a is offline, /b is cordoned", or returns "".
func (dirs LogDirs) Obstacles() string {
	var parts []string
	for _, d := range dirs {
		if !d.Usable() {
			parts = append(parts, d.Path+" is "+d.Obstacle())
		}
	}
	return strings.Join(parts, ", ")
}

// DescribeLogDirs asks a running broker for its log directories, of which it has at least one. The
// client needs the permission Describe on the cluster.
func DescribeLogDirs(ctx context.Context, client *kgo.Client, node int32) (LogDirs, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // nil would list all partitions
	var dirs LogDirs
	resp, err := client.Broker(int(node)).RetriableRequest(ctx, req)
	if err == nil {
		dirs, err = logDirsOf(resp.(*kmsg.DescribeLogDirsResponse))
	}
	if err != nil {
		return nil, fmt.Errorf("list the log directories of broker %d: %w", node, err)
	}
	return dirs, nil
}

func logDirsOf(resp *kmsg.DescribeLogDirsResponse) (dirs LogDirs, _ error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Dirs) == 0 { // the response of an old broker has no error code
		return nil, errors.New("the broker names none; the client may lack Describe on the cluster")
	}
	for _, d := range resp.Dirs {
		dirs = append(dirs, LogDir{Path: d.Dir, Offline: d.ErrorCode != 0, Cordoned: d.IsCordoned})
	}
	slices.SortFunc(dirs, func(a, b LogDir) int { return strings.Compare(a.Path, b.Path) })
	return dirs, nil
}

//go:build system

package tiering

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// These are the levels of free space on the broker's disk during a failure.
const (
	enough     = "room"
	nearlyFull = "nearly full"
	full       = "full"
	underQuota = "quota" // the quota is nearly used up, but the disk has free space
)

// These are the failures that occur while records are produced.
const (
	brokerRestarts = "broker restarts"
	brokerKilled   = "broker killed"
	tierfsKilled   = "tierfs killed"
)

// combination is one test case: a file system, a level of free space, a write mode and a failure.
type combination struct {
	kind   disktest.Kind
	space  string
	writes string
	ends   string
}

func (c combination) String() string {
	return strings.Join([]string{string(c.kind), c.space, c.writes, c.ends}, " ")
}

// life is one run of a broker, with or without tierfs.
type life struct {
	*rig.Rig
	combination
	t      *testing.T
	ctx    context.Context
	place  *place
	topics []string
	load   *kafkaserver.Call // nil without load
}

func (l *life) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// create creates a topic whose acknowledged records are synced, and produces records to it.
func (l *life) create(topic string, records int) {
	l.t.Helper()
	_, err := l.Do(l.ctx, "create", "topic="+topic, "partitions=2", "min=1000", "max=3000", "config.flush.messages=1", "config.segment.bytes=1048576")
	l.must(err)
	l.topics = append(l.topics, topic)
	r, err := l.Do(l.ctx, "produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536")
	l.must(err)
	if r.Int("failed") > 0 {
		l.t.Errorf("%s: %v", topic, r)
	}
}

// serves reports whether the broker runs and writes its checkpoints. A broker takes a log directory
// offline at the first failed checkpoint.
func (l *life) serves() bool {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.ctx, wait.Timeout())
	defer cancel()
	go func() {
		select {
		case <-l.Broker.Process().Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	if err := l.Checkpointed(ctx); err != nil {
		l.must(l.ctx.Err())
		return false
	}
	dirs, err := l.Do(ctx, "logdirs")
	return err == nil && dirs.Int("offline") == 0
}

//go:build ci

package compat

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// evictionRounds is a mount whose segments are all uploaded. Each round evicts one more topic.
type evictionRounds struct {
	*fixture.Plain
	topics  []string
	evicted int // the number of topics that the checkpoints let go
}

// newEvictionRounds creates topics with 15 MB of sealed segments each.
func newEvictionRounds(t *testing.T, rounds int) *evictionRounds {
	r := &evictionRounds{}
	for i := range rounds {
		r.topics = append(r.topics, fmt.Sprint("large", i))
	}
	r.Plain = fixture.NewPlain(t, fixture.FSStore(t), "", r.topics...)
	r.writeCheckpoints(r.Path)

	r.Mount()
	r.Eventually("all sealed segments are uploaded", func() bool {
		return int(r.Status().Segments["uploaded"]) == rounds*(fixture.SegmentsPerPartition-1)
	})
	return r
}

// writeCheckpoints commits all topics, so that they are uploaded. Only the flushed ones can be evicted.
func (r *evictionRounds) writeCheckpoints(path func(name string) string) {
	for name, topics := range map[string][]string{
		"recovery-point-offset-checkpoint": r.topics[:r.evicted],
		"replication-offset-checkpoint":    r.topics,
	} {
		text := fmt.Sprintf("0\n%d\n", len(topics))
		for _, topic := range topics {
			text += topic + " 0 1000000\n"
		}
		r.Must(os.WriteFile(path(name+".tmp"), []byte(text), 0o644))
		r.Must(os.Rename(path(name+".tmp"), path(name)))
	}
}

// bytesRead returns the daemon's process id, and what all its system calls have read, from the disk
// or from memory.
func (r *evictionRounds) bytesRead() (pid, bytes int) {
	pid, err := r.Daemon.PID(daemon.Serves)
	r.Must(err)
	text, err := os.ReadFile(fixture.ProcOf(pid, "io"))
	r.Must(err)
	_, err = fmt.Sscanf(string(text), "rchar: %d", &bytes)
	r.Must(err)
	return pid, bytes
}

// evictAfter replaces the daemon and evicts the next topic. It returns the bytes that the new daemon
// has read since its start, for each evicted byte.
func (r *evictionRounds) evictAfter(what string, restart func()) float64 {
	oldPID, before := r.bytesRead()
	restart()
	r.AwaitOwner()

	sealed := r.SegmentsIn(r.topics[r.evicted])[:fixture.SegmentsPerPartition-1]
	r.evicted++
	r.writeCheckpoints(r.View)
	r.Eventually("the topic is evicted", func() bool {
		_, _ = r.Daemon.Do(r.Ctx, "evict", "--all", r.BackingDir) // the first one only finds a damaged segment
		return int(r.Status().Segments["remote"]) == r.evicted*len(sealed)
	})

	pid, read := r.bytesRead()
	if pid == oldPID { // an upgrade keeps the process
		read -= before
	}
	size := 0
	for _, name := range sealed {
		size += len(r.Logs[name])
		r.VerifySegment(name)
	}
	ratio := float64(read) / float64(size)
	r.T.Logf("%s: %.4f bytes read per byte", what, ratio)
	return ratio
}

func (r *evictionRounds) wantNoRead(what string, restart func()) {
	r.T.Helper()
	if ratio := r.evictAfter(what, restart); ratio > 0.02 {
		r.T.Errorf("after %s, the daemon has read %.3f bytes for each evicted byte", what, ratio)
	}
}

func (r *evictionRounds) wantCompared(what string, restart func()) {
	r.T.Helper()
	if ratio := r.evictAfter(what, restart); ratio < 1 {
		r.T.Errorf("after %s, the daemon has read only %.3f bytes for each evicted byte", what, ratio)
	}
}

func (r *evictionRounds) mountWith(binary string) {
	r.Daemon.SetBinary(binary)
	r.Mount()
	r.AwaitOwner()
}

func (r *evictionRounds) remount() {
	r.Stop()
	r.mountWith(fixture.Binary)
}

func (r *evictionRounds) upgradeTo(binary string) {
	_, err := r.Daemon.DoWith(r.Ctx, binary, "upgrade", r.BackingDir)
	r.Must(err)
	r.Daemon.SetBinary(binary)
}

// changeNextTopic changes a leader epoch in the backing file, and keeps the size and the mtime. The
// expected content stays that of the object.
func (r *evictionRounds) changeNextTopic() {
	name := r.SegmentsIn(r.topics[r.evicted])[0]
	info, err := os.Stat(r.Path(name))
	r.Must(err)
	changed := bytes.Clone(r.Logs[name])
	changed[15]++
	r.Write(name, changed)
	r.Must(os.Chtimes(r.Path(name), time.Time{}, info.ModTime()))
}

func TestEvictionReadsOnlySegmentsInDoubt(t *testing.T) {
	t.Parallel()
	r := newEvictionRounds(t, 7)

	r.wantNoRead("a remount of a directory that was handed back", r.remount)
	r.wantNoRead("a remount", r.remount)
	r.wantNoRead("a crash of the daemon", func() { r.KillDaemon() })
	r.wantNoRead("an upgrade", func() { r.upgradeTo(fixture.Binary) })
	r.wantNoRead("chown, chmod, touch and mv through the mount", func() {
		const script = `for f in *.log; do chown 1234 $f && chmod 640 $f && touch -d yesterday $f; done
			f=00000000000000000000.log; mv $f $f.moved && mv $f.moved $f`
		fixture.RunIn(t, r.View(r.topics[r.evicted]+"-0"), script)
		r.remount()
	})

	// The eviction finds the damage, and evictAfter reads the original bytes back from the store.
	r.evictAfter("a change without the mount", func() {
		r.Stop()
		r.changeNextTopic()
		r.Mount()
	})
	if got := strings.Count(r.Daemon.Log().Text(), "a segment differs from its object"); got != 1 {
		t.Errorf("the daemon has found %d changed segments, want 1", got)
	}

	r.wantCompared("the death of the supervisor and the daemon", func() {
		r.Must(r.Daemon.Kill())
		r.Mount()
	})
}

//go:build nightly

package iggy

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// rarelyDescribed makes a mount write its manifests only after the first upload, after an
// eviction by the command, and when it ends.
const rarelyDescribed = "[housekeeping]\nmanifest_upload_interval = \"1 h\"\n"

// wantConsumed lets the consumer of a topic read count messages, which must begin at offset from.
func (w *world) wantConsumed(topic int, from uint64, count int) {
	w.t.Helper()
	if got := w.do(iggyserver.Request{Do: "consume", Topic: topic, Count: count}); got.Count != count || got.Next != from+uint64(count) {
		w.t.Fatalf("the consumer of topic %d has read %d messages up to offset %d, want %d from offset %d on", topic, got.Count, got.Next, count, from)
	}
}

// TestInterruptedRestore checks that the server does not start on an unfinished restore, where it
// would create topics that hide the restored ones.
func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 3500)
	m.unmount()
	m.loseDisk()
	ctx, kill := context.WithCancel(m.ctx)
	defer kill()
	back := m.store.block(func(r *http.Request) bool {
		seeding := r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, bucket.SidecarSuffix)
		if seeding {
			kill()
		}
		return seeding
	})
	_, err := m.daemon.Run(ctx, m.restoreArgs()...)
	back()
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("the restore was not interrupted: %v", err)
	}
	if err := m.tryServe(); err == nil || !strings.Contains(err.Error(), "storage format") {
		t.Fatalf("the server's startup on an unfinished restore: %v", err)
	}
	m.restoreAndServe()
	m.wantAll(0, 0, 3000)
}

// TestConsumerBeyondTheRestoredLog checks that a consumer that had read lost messages gets every
// message that is sent after the restore. No segment of topic 1 was uploaded.
func TestConsumerBeyondTheRestoredLog(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 2800)
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 500)
	m.wantConsumed(0, 0, 2700)
	m.wantConsumed(1, 0, 300)
	// The HTTP API cannot commit for a group, whose file has the same format.
	m.shell("cd streams/0/topics/0/partitions/0 && cp " + iggyserver.ConsumerFile + " " + iggyserver.GroupFile)
	m.unmount()
	m.loseDisk()
	out := m.restoreAndServe()
	m.send(0, 1000)
	m.send(1, 1000)
	m.restart()
	m.shell("cd streams/0/topics/0/partitions/0 && cmp " + iggyserver.ConsumerFile + " " + iggyserver.GroupFile)
	m.wantConsumed(0, 2000, 1000)
	m.wantConsumed(1, 0, 1000)
	if !strings.Contains(out, "streams/0/topics/0/partitions/0 ends at offset 2000; each consumer") {
		t.Errorf("the restore does not report the changed offsets: %s", out)
	}
}

// TestConsumerOfARecreatedTopic checks that the offsets of a deleted topic do not apply to the next one
// with its number, although the last manifest still has them.
func TestConsumerOfARecreatedTopic(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 1500, rarelyDescribed)
	m.wantConsumed(0, 0, 700)
	m.remount()
	m.serve()
	m.recreate(0)
	m.send(0, 2500)
	m.wantConsumed(0, 0, 100)
	m.awaitUploads(2)
	m.restoreAndServe(append(m.loseMachine(), "--gaps", "keep")...)
	m.wantConsumed(0, 0, 2000)
}

// TestRestoreOlderForAnotherUser checks that a server that does not run as root can use the
// partitions and the metadata that restore --older has replaced.
func TestRestoreOlderForAnotherUser(t *testing.T) {
	t.Parallel()
	const user = 4711
	m := newMounted(t, iggyserver.Config{User: user}, "")
	m.must(errors.Join(os.Chmod(filepath.Dir(m.root), 0o755), os.Chown(m.config.Dir, user, user)))
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 0})
	m.send(0, 1500)
	m.evict()
	m.unmount()
	snapshot := filepath.Join(m.root, "snapshot")
	m.must(exec.CommandContext(m.ctx, "cp", "-a", m.config.Dir, snapshot).Run())
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	m.send(0, 2000)
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 1500)
	m.evict()
	m.unmount()
	m.loseDisk()
	m.must(exec.CommandContext(m.ctx, "cp", "-a", snapshot+"/.", m.config.Dir).Run())
	m.restoreAndServe("--older")
	m.do(iggyserver.Request{Do: "create", Topic: 2})
	for topic, restored := range []uint64{3000, 1000, 0} {
		m.send(topic, 1000)
		m.wantAll(topic, 0, restored+1000)
	}
}

// TestTopicThatTheMetadataLacks restores a topic that was created after the last manifest. The next
// new topic gets its number but not its segments, and the printed command brings them back.
func TestTopicThatTheMetadataLacks(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 1500, rarelyDescribed)
	m.remount()
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 3500)
	m.awaitUploads(1 + 3)
	flags := m.loseMachine()
	if first, err := m.daemon.Run(m.ctx, m.restoreArgs(flags...)...); err != nil || first.Code != 1 {
		t.Fatalf("the restore without --gaps: %+v, %v", first, err)
	}
	out := m.restoreAndServe(append(flags, "--gaps", "keep")...)
	if got := m.do(iggyserver.Request{Do: "add"}).Topic; got != 1 {
		t.Fatalf("the new topic has the number %d", got)
	}
	m.send(1, 500)
	m.restart()
	m.wantAll(1, 0, 500)
	m.stop()

	if !strings.Contains(out, "partitions/0.fenced.0") {
		t.Errorf("the restore does not name the directory: %s", out)
	}
	m.follow(m.findings(), "mkdir ")
	m.serve()
	m.send(1, 1500)
	m.evict()
	m.wantAll(1, 0, 4500)
	m.unmount()
	m.loseDisk()
	m.restoreAndServe()
	m.wantAll(1, 0, 4000)
}

// TestNewTopicWithOnlyStreamsMounted restores a topic that was created after the last manifest. The
// metadata is outside the mount, and has either survived or comes from a backup that lacks the
// topic.
func TestNewTopicWithOnlyStreamsMounted(t *testing.T) {
	t.Parallel()
	for _, metadata := range []string{"survived", "backup"} {
		t.Run(metadata, func(t *testing.T) {
			w := newWorld(t, iggyserver.Config{})
			w.serve() // the server refuses a new directory that is not empty
			w.stop()
			m := w.mountAt(filepath.Join(w.config.Dir, "streams"), startStore(t), "", rarelyDescribed)
			m.serve()
			m.do(iggyserver.Request{Do: "create", Topic: 0})
			m.send(0, 1500)
			m.evict()
			m.remount()
			m.shell("cp -a metadata ../backup")
			m.serve()
			m.do(iggyserver.Request{Do: "create", Topic: 1})
			m.send(1, 3500)
			m.awaitUploads(1 + 3)
			flags := m.loseMachine()
			if metadata == "backup" {
				m.shell("rm -r metadata && cp -a ../backup metadata")
			}
			m.shell("rm -r partition-initialization") // as the restore says
			m.restoreAndServe(append(flags, "--gaps", "keep")...)
			if metadata == "backup" {
				m.do(iggyserver.Request{Do: "create", Topic: 1})
			}
			m.send(1, 500)
			m.restart()
			m.wantAll(1, 0, 500)
			m.stop()

			m.follow(m.findings(), "mkdir ")
			m.serve()
			m.wantAll(0, 0, 1000)
			m.wantAll(1, 0, 3000)
		})
	}
}

// wantListed checks the exit status of `tierfs topics`, and the number of offsets of each topic.
func (m *mounted) wantListed(status int, want map[string]uint64) {
	m.t.Helper()
	result, err := m.daemon.Run(m.ctx, "topics", "--json", "--config", m.daemon.Config())
	m.must(err)
	var report struct {
		Topics []struct {
			Name    string
			Offsets uint64
		}
	}
	err = json.Unmarshal([]byte(result.Stdout), &report)
	got := map[string]uint64{}
	for _, topic := range report.Topics {
		got[topic.Name] = topic.Offsets
	}
	if err != nil || result.Code != status || !maps.Equal(got, want) {
		m.t.Fatalf("topics: %+v; want the exit status %d and the offsets %v", result, status, want)
	}
}

// TestListTopics checks that `tierfs topics` and `tierfs cat` agree on a running server's topics, and
// report a problem only if an object is missing.
func TestListTopics(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 3500, rarelyDescribed)
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.remount()
	m.serve()
	m.wantListed(0, map[string]uint64{"0/0": 3000, "0/1": 0})

	// The manifests know nothing of these changes.
	m.recreate(0)
	m.send(0, 2500)
	m.do(iggyserver.Request{Do: "create", Topic: 2})
	m.send(2, 2500)
	m.awaitUploads(2 + 2) // so that the next upload records that the store has had these
	m.send(2, 1000)
	m.awaitUploads(2 + 3)
	want := map[string]uint64{"0/0": 2000, "0/1": 0, "0/2": 3000}
	m.wantListed(0, want)
	for topic, offsets := range want {
		if got := strings.Count(m.tierfs("cat", "--config", m.daemon.Config(), topic), "\n"); got != int(offsets) {
			t.Errorf("cat prints %d messages of the topic %s, want %d", got, topic, offsets)
		}
	}

	put := m.take(m.segments(2)[1].Object)
	m.wantListed(1, want)
	put()
	m.wantListed(0, want)
}

// TestMissingObjectReturns checks that the status stops reporting an object that is back, without
// waiting for the next regular scan.
func TestMissingObjectReturns(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 2500, "[housekeeping]\ninterval = \"1 s\"\nidle_timeout = \"0 s\"\n")
	put := m.take(m.segments(0)[0].Object)
	m.unmount()
	// Without this file a scan is due. A short mount may not have written it yet.
	m.must(os.RemoveAll(filepath.Join(m.config.Dir, ".tierfs/housekeeping")))
	m.must(m.daemon.Start(m.ctx))
	reports := func(missing float64) func() bool {
		return func() bool {
			got, err := m.daemon.Metric(m.ctx, "tierfs_missing_segments")
			return err == nil && got == missing
		}
	}
	wait.Eventually(t, "the report of the missing object", reports(1))
	put()
	wait.Eventually(t, "the end of the report", reports(0))
}

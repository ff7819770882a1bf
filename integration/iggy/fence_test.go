//go:build nightly

package iggy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// fence creates topic 1, purges it once, sends 6,000 messages and calls between. It then makes the
// server fence the partition by moving a segment to away.log, and leaves the server running.
func (w *world) fence(between func()) {
	w.t.Helper()
	w.serve()
	w.do(iggyserver.Request{Do: "create", Topic: 1})
	w.send(1, 500)
	w.do(iggyserver.Request{Do: "purge", Topic: 1})
	w.send(1, 6000)
	between()
	w.stop()
	w.must(os.Rename(filepath.Join(w.partition(1), segment.FormatBaseOffset(2000)+".log"), filepath.Join(w.config.Dir, "away.log")))
	w.serve()
	w.wantAll(1, 0, 0)
}

// TestRenamingTheFencedDirectoryLosesAll checks that the server purges a once-purged topic again
// if the fenced directory replaces the partition's directory.
func TestRenamingTheFencedDirectoryLosesAll(t *testing.T) {
	w := newWorld(t, iggyserver.Config{})
	w.fence(func() {})
	w.stop()
	w.shell("cd streams/0/topics/1/partitions && rm -r 0 0.fenced.0/*000000.* 0.fenced.0/*001000.* && mv 0.fenced.0 0 && mkdir -p 0/offsets/consumers 0/offsets/groups")
	w.serve()
	w.wantAll(1, 0, 0)
	w.stop()
}

// TestWayBackFromAFence follows the documented steps, whose command `tierfs check` also prints.
// They restore all messages of a fenced topic that was once purged, and keep the messages sent
// since the fence.
func TestWayBackFromAFence(t *testing.T) {
	m := newMounted(t, iggyserver.Config{}, "")
	m.fence(func() { m.evict() })
	m.send(1, 2500)
	m.evict()
	m.wantAll(1, 0, 2500) // step 1
	m.stop()              // step 2
	if status := m.tierfs("status", m.config.Dir); !strings.Contains(status, m.partition(1)+".fenced.0") {
		t.Errorf("the status does not name the directory: %s", status)
	}
	command, missing := m.documented("cd streams/"), segment.FormatBaseOffset(2000)+".log"
	found := m.findings()
	for _, want := range []string{"`" + command + "`", "offsets 2000 to 2999", "put " + missing} {
		if !strings.Contains(found, want) {
			t.Errorf("the check does not say %q: %s", want, found)
		}
	}
	m.shell("mv away.log streams/0/topics/1/partitions/0.fenced.0/" + missing) // step 3
	m.shell(command)                                                           // step 4
	if found := m.findings(); !strings.Contains(found, "check --repair") {     // step 5
		t.Errorf("the check misses the index that the server has deleted: %s", found)
	}
	m.repair()
	m.serveWithoutStore() // step 6
	m.wantAll(1, 0, 6000)
	m.stop()

	// The newer messages are intact: the server serves them if their files move back.
	m.shell("cd streams/0/topics/1/partitions && rm 0/*.log 0/*.index && mv 0.replaced.0/* 0/ && rmdir 0.replaced.0")
	m.serve()
	m.wantAll(1, 0, 2500)
	m.stop()
}

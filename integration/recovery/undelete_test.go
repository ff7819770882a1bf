//go:build ci

package recovery

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/metrics/status"
)

// TestAttachDeletedTopic brings a deleted topic back in its own cluster, and then the result once
// more, so that its oldest records are attached twice. A copy then uses the same objects a fourth time.
func TestAttachDeletedTopic(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "own"), "own")
	payments := s.Create("payments", 2, 0, "config.max.message.bytes=2000000")
	s.Write("payments", payments, true, 3600)
	s.MustDo("trim", "topic=payments", "offset=7")
	s.Evict()
	attach := s.AttachArgs(store, "own", "--topic", "payments", s.View())
	if r, err := s.Daemon.Run(s.Ctx, attach...); err != nil || r.Code != 1 || !strings.Contains(r.Stderr+r.Stdout, "has a topic of this name") {
		t.Fatalf("attach under a name that exists: %+v, %v", r, err)
	}
	for range 2 {
		offsets := s.SavedRead("audit", "payments", payments, 20)
		s.Write("payments", payments, true, 60)
		s.BackedUp("payments", payments)
		id := topicIDOf(s.Node, "payments-0")
		s.DeleteTopic("payments")
		s.Eventually("the broker has removed the topic's directories", func() (bool, error) {
			left, err := filepath.Glob(filepath.Join(s.View(), "payments-*"))
			return len(left) == 0, err
		})
		s.Eventually("the store lists the topic as deleted", func() (bool, error) {
			for line := range strings.Lines(s.Tierfs("topics", "--from", store.URL())) {
				if strings.Contains(line, "payments") && !strings.Contains(line, "deleted") {
					return false, nil
				}
			}
			return true, nil
		})

		// Attach refuses if no recovery point has followed the last transaction. It must not drop that.
		attach = s.AttachArgs(store, "own", "--topic", "payments", "--topic-id", "payments="+id, s.View())
		r, err := s.Daemon.Run(s.Ctx, attach...)
		s.Must(err)
		t.Log(r.Stdout, r.Stderr)
		if r.Code != 0 && !strings.Contains(r.Stderr, "payments was deleted after the last complete recovery point") {
			t.Fatalf("attach exits with %d", r.Code)
		}
		if r.Code != 0 {
			t.Log(s.Tierfs(append(attach, "--split-transactions")...))
		}
		payments = s.Attached("payments", payments, 7)
		s.Resumes("audit", "payments", payments, offsets)
		if got := s.Setting("payments", "max.message.bytes"); got != "2000000" {
			t.Errorf("max.message.bytes is %s", got)
		}
		s.Write("payments", payments, true, 1800)
		s.Evict()
		s.Matches("payments", payments)
	}
	s.AwaitNewPoint() // the first one that has the attached topic
	s.Tierfs(s.AttachArgs(store, "own", "--topic", "payments", "--topic-id", "payments="+topicIDOf(s.Node, "payments-0"),
		"--rename", "payments=copy", "--skip-groups", "--accept-loss", s.View())...)
	s.Eventually("the status counts each object once", func() (bool, error) {
		var status status.Status
		err := json.Unmarshal([]byte(s.Tierfs("status", "--json", s.View())), &status)
		var listed int64
		for key, size := range s.Objects("/_shared/") {
			if strings.HasSuffix(key, ".log") {
				listed += size
			}
		}
		stored := status.Stored
		t.Logf("the listing has %d bytes, and the status %+v", listed, stored)
		return stored.RepeatedBytes > 0 && stored.Bytes-stored.RepeatedBytes+stored.RemovedBytes == listed, err
	})
}

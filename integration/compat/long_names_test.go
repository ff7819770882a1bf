//go:build nightly

package compat

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// TestAttachLongNames recovers a topic with the longest name that Kafka allows, whose partitions all
// have the same name in keys. The last release uploads the first segments, and this version the rest.
func TestAttachLongNames(t *testing.T) {
	old := fixture.BinaryOfCommit(t, lastRelease)
	t.Parallel()
	store, topic := fixture.FSStore(t), strings.Repeat("t", 249)
	var written *ledger.Ledger
	if !t.Run("source", func(t *testing.T) {
		o := fixture.BackupOptions(store, "lost")
		o.Binary = old
		s := fixture.StartSite(t, o, "lost")
		written = s.Create(topic, 3, 0)
		for _, upgrade := range []bool{true, false} {
			s.Write(topic, written, false, 4800)
			s.Evict()
			s.BackedUp(topic, written)
			s.Daemon.SetBinary(fixture.Binary)
			catMatches(s, topic, written)
			if upgrade {
				s.Tierfs("upgrade", s.BackingDir)
			}
		}
		clone := t.TempDir()
		s.Tierfs("restore", "--from", store.URL(), "--volume", s.Status().Volume, "--as", "clone", clone)
		for partition := range 3 {
			name := fmt.Sprintf("%s-%d/%020d.index", topic, partition, 0)
			restored, err := os.ReadFile(filepath.Join(clone, name))
			s.Must(err)
			original, err := os.ReadFile(filepath.Join(s.View(), name))
			s.Must(err)
			if string(restored) != string(original) {
				t.Errorf("partition %d was restored with another index", partition)
			}
		}
		s.Must(s.Kill())
	}) {
		return
	}
	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	t.Log(s.Tierfs(s.AttachArgs(store, "lost", s.View())...))
	attached := s.Attached(topic, written, 0)
	s.Write(topic, attached, false, 2400)
	s.Evict()
	s.Matches(topic, attached)
}

// catMatches checks that `tierfs cat` prints exactly the records of a ledger.
func catMatches(s *fixture.Site, topic string, l *ledger.Ledger) {
	s.T.Helper()
	got := map[ledger.Position]string{}
	for line := range strings.Lines(s.Tierfs("cat", "--from", s.Store.URL(), topic)) {
		var r struct {
			ledger.Position
			ValueBase64 []byte `json:"value_base64"`
		}
		s.Must(json.Unmarshal([]byte(line), &r))
		got[r.Position] = fmt.Sprintf("%x", sha256.Sum256(r.ValueBase64))
	}
	if want := l.Checksums(); !maps.Equal(got, want) {
		s.T.Errorf("the %d records that cat printed are not the %d that were written", len(got), len(want))
	}
}

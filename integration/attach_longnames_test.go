package integration

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// TestAttachLongNames recovers a topic with the longest name that Kafka allows, whose partitions all
// have the same name in keys. Version 0.3.0 uploads the first segments, and this version the rest.
func TestAttachLongNames(t *testing.T) {
	old := binaryOfCommit(t, lastRelease)
	t.Parallel()
	store, topic := fsStore(t), strings.Repeat("t", 249)
	var written *ledger.Ledger
	if !t.Run("source", func(t *testing.T) {
		o := backupOptions(store, "lost")
		o.Binary = old
		s := startSite(t, o, "lost")
		written = s.create(topic, 3, 0)
		for _, upgrade := range []bool{true, false} {
			s.write(topic, written, false, 4800)
			s.evict()
			s.backedUp(topic, written)
			s.Daemon.SetBinary(binary)
			s.catMatches(topic, written)
			if upgrade {
				s.tierfs("upgrade", s.BackingDir)
			}
		}
		drill := t.TempDir()
		s.tierfs("restore", "--from", store.URL(), "--volume", s.status().Volume, "--as", "drill", drill)
		for partition := range 3 {
			name := fmt.Sprintf("%s-%d/%020d.index", topic, partition, 0)
			restored, err := os.ReadFile(filepath.Join(drill, name))
			s.must(err)
			original, err := os.ReadFile(filepath.Join(s.View(), name))
			s.must(err)
			if string(restored) != string(original) {
				t.Errorf("partition %d was restored with another index", partition)
			}
		}
		s.must(s.Kill())
	}) {
		return
	}
	s := startSite(t, backupOptions(store, "new"), "new")
	t.Log(s.tierfs(s.attachArgs(store, "lost", s.View())...))
	attached := s.attached(topic, written, 0)
	s.write(topic, attached, false, 2400)
	s.evict()
	s.matches(topic, attached)
}

// catMatches checks that `tierfs cat` prints exactly the records of a ledger.
func (s *site) catMatches(topic string, l *ledger.Ledger) {
	s.t.Helper()
	got := map[ledger.Position]string{}
	for line := range strings.Lines(s.tierfs("cat", "--from", s.store.URL(), topic)) {
		var r struct {
			ledger.Position
			catField
		}
		s.must(json.Unmarshal([]byte(line), &r))
		got[r.Position] = fmt.Sprintf("%x", sha256.Sum256(r.ValueBase64))
	}
	if want := l.Checksums(); !maps.Equal(got, want) {
		s.t.Errorf("the %d records that cat printed are not the %d that were written", len(got), len(want))
	}
}

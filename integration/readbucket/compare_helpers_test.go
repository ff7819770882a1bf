//go:build system

package readbucket

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// checkMount compares a read-only mount of the bucket with the broker's directory.
func (b *readBucket) checkMount(t *testing.T) {
	point := t.TempDir()
	m := startReadOnly(t, b.command(t.Context(), "mount", "--read-only", "--cache-path", t.TempDir(), point), point)
	for topic, partitions := range b.topics {
		for number := range partitions {
			b.comparePartition(t, point, fmt.Sprint(topic, "-", number))
		}
	}
	start, err := os.ReadFile(filepath.Join(point, "trimmed-0", "log-start-offset-checkpoint"))
	if want := fmt.Sprintf("0\n1\ntrimmed 0 %d\n", trimmedStart); err != nil || string(start) != want {
		t.Errorf("got the log start %q, want %q: %v", start, want, err)
	}
	// This is the class that kafka-dump-log.sh runs.
	dump := func(root string) string {
		var files []string
		for _, partition := range []string{"transactions-0", "zstd-0"} {
			for _, suffix := range []string{".log", ".index", ".timeindex"} {
				files = append(files, filepath.Join(root, partition, fmt.Sprintf("%020d%s", 0, suffix)))
			}
		}
		out, err := fixture.Install.Tool(t.Context(), "org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--files", strings.Join(files, ","))
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(out, root, "")
	}
	if got, want := dump(point), dump(b.View()); got != want || !strings.Contains(got, "isvalid: true") {
		t.Errorf("the dump of the mount differs from that of the broker's files:\n%.2000s", got)
	}
	m.ends(unix.SIGTERM, 0)
}

// comparePartition checks that the mount has the broker's files, except those of the active
// segment, and no others. The broker deletes producer snapshots on its own schedule.
func (b *readBucket) comparePartition(t *testing.T, point, partition string) {
	logs := b.logsOf(partition)
	active := strings.TrimSuffix(filepath.Base(logs[len(logs)-1]), "log")
	for _, root := range []string{b.View(), point} {
		entries, err := os.ReadDir(filepath.Join(root, partition))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			name := filepath.Join(partition, e.Name())
			want, missing := os.ReadFile(filepath.Join(b.View(), name))
			optional := strings.HasSuffix(name, ".snapshot") || strings.HasSuffix(name, ".deleted") || strings.HasPrefix(e.Name(), active)
			if (optional && (root != point || missing != nil)) || name == "trimmed-0/log-start-offset-checkpoint" {
				continue
			}
			if got, err := os.ReadFile(filepath.Join(point, name)); err != nil || missing != nil || !bytes.Equal(got, want) {
				t.Errorf("%s: the mount has %d bytes (%v), and the broker has %d other bytes (%v)", name, len(got), err, len(want), missing)
			}
		}
	}
}

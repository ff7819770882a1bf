//go:build system

package coldread

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// A broker that the daemon has not seen opening its segments is not taken for another program.
func TestUnrecognizedBroker(t *testing.T) {
	for name, tc := range map[string]struct {
		file   string
		flags  int
		thread string
		want   owner
	}{
		"it writes a segment":    {"00000000000000000000.log", os.O_RDWR, "main", unidentified},
		"it reads a segment":     {"00000000000000000000.log", os.O_RDONLY, "main", otherProcess},
		"it writes its own log":  {"backup.log", os.O_WRONLY, "main", otherProcess},
		"it has Kafka's threads": {"backup.log", os.O_RDONLY, "data-plane-kafk", unidentified},
	} {
		t.Run(name, func(t *testing.T) {
			file, err := os.OpenFile(filepath.Join(t.TempDir(), tc.file), tc.flags|os.O_CREATE, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			defer file.Close()
			process := exec.Command("sleep", "1000")
			process.ExtraFiles = []*os.File{file}
			if err := process.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = process.Process.Kill(), process.Wait() }()

			p := newPolicy(t, layout.Kafka, nil)
			p.created = 1 << 62 // every process is older
			if got := p.identify(uint32(process.Process.Pid), tc.thread).owner; got != tc.want {
				t.Errorf("got %d, want %d", got, tc.want)
			}
		})
	}
}

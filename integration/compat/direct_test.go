//go:build ci

package compat

import (
	"archive/zip"
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// Release 0.10.0 lets Kafka read evicted segments through the page cache. Its successor switches the
// descriptors that it inherits, without an open or a read.
func TestUpgradeMakesReadsDirect(t *testing.T) {
	old := fixture.BinaryOfCommit(t, lastRelease)
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "orders")
		p.Daemon.SetBinary(old)
		p.MountAs(mode)
		segments := p.SegmentsIn("orders")
		pid := startFakeKafka(p, segments[0], segments[len(segments)-1])
		p.Evict()

		_, err := p.Daemon.DoWith(p.Ctx, fixture.Binary, "upgrade", p.BackingDir)
		p.Must(err)
		p.Daemon.SetBinary(fixture.Binary)
		p.Eventually("the evicted segment has O_DIRECT", func() bool { return isDirect(p, pid, 4) })
		if isDirect(p, pid, 5) {
			t.Error("the active segment has O_DIRECT")
		}
		p.VerifyAll()
	})
}

// startFakeKafka starts a process that has a jar of Kafka open, and two segments as its descriptors 4 and 5.
func startFakeKafka(p *fixture.Plain, first, second string) (pid int) {
	p.T.Helper()
	var content bytes.Buffer
	archive := zip.NewWriter(&content)
	_, err := archive.Create("org/apache/kafka/common/network/SslTransportLayer.class")
	p.Must(errors.Join(err, archive.Close()))
	jar := filepath.Join(p.T.TempDir(), "kafka-clients.jar")
	p.Must(os.WriteFile(jar, content.Bytes(), 0o644))

	cmd := exec.Command("sh", "-c", `exec 3<"$1" 4<>"$2" 5<>"$3" && echo && exec cat`, "sh", jar, p.View(first), p.View(second))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	p.Must(err)
	output, err := cmd.StdoutPipe()
	p.Must(err)
	p.Must(cmd.Start())
	p.T.Cleanup(func() { p.Must(errors.Join(input.Close(), cmd.Wait())) })

	_, err = output.Read(make([]byte, 1)) // the files are open
	p.Must(err)
	return cmd.Process.Pid
}

// isDirect reports whether a descriptor of a process has O_DIRECT.
func isDirect(p *fixture.Plain, pid, fd int) bool {
	p.T.Helper()
	direct, err := child.IsDirect(pid, strconv.Itoa(fd))
	p.Must(err)
	return direct
}

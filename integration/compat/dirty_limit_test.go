//go:build nightly

package compat

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

const (
	baseLimit = 128 << 20
	// manyPartitions raise the limit to 384 MiB, if the machine has 8 GB of memory for its page cache.
	manyPartitions = 384
	appendBytes    = 16 << 10
	// dirtyRounds are 264 MiB, which is more than the reserve for baseLimit. The kernel begins to write
	// back at 288 MiB.
	dirtyRounds = 44
)

// TestFullDiskUnderRaisedLimit upgrades a mount of the last release. It fills the disk
// once the limit on dirty pages has risen and the kernel has many dirty pages. Every byte that
// write(2) has accepted must reach the disk, whichever daemon serves the mount by then.
func TestFullDiskUnderRaisedLimit(t *testing.T) {
	old := fixture.BinaryOfCommit(t, lastRelease)
	for name, takeOver := range map[string]func(*fixture.Plain){
		"same daemon": func(*fixture.Plain) {},
		"crash":       crashUnderLimit,
		"downgrade":   func(p *fixture.Plain) { switchTo(p, old) },
	} {
		t.Run(name, func(t *testing.T) {
			disk := disktest.Mount(t, disktest.XFS, 16<<30, "")
			p := fixture.NewPlainIn(t, disk, fixture.WithWriteMode(fixture.FSStore(t), "writeback"), "")
			p.Daemon.SetBinary(old)
			p.MountAs("writeback")
			broker := startAppender(p)
			broker.do("append")
			switchTo(p, fixture.Binary)

			broker.do("sync") // the new daemon gets a WRITE for each partition
			p.Eventually("the limit has risen", func() bool { return dirtyLimit(p) > 2*baseLimit })
			checkLimit(p, baseLimit*9/8)
			for range dirtyRounds {
				broker.do("append")
			}

			fill := filepath.Join(disk, "fill")
			p.Must(disktest.Fill(fill))
			t.Logf("the disk is full, and has %d of %d MiB", storedBytes(p)>>20, (1+dirtyRounds)*manyPartitions*appendBytes>>20)
			takeOver(p)
			total, err := strconv.Atoi(broker.do("fill"))
			p.Must(err)
			broker.do("close")
			verifyAppends(p, total)

			p.Eventually("the limit has fallen", func() bool { return dirtyLimit(p) < baseLimit*9/8 })
			p.Must(os.Truncate(fill, 0))
			p.Stop()
		})
	}
}

// crashUnderLimit checks that the next daemon continues with the limit. That falls by a sixteenth each
// second since the disk has filled, so its value depends on how long the machine took for that.
func crashUnderLimit(p *fixture.Plain) {
	p.T.Helper()
	before := dirtyLimit(p)
	steps := p.KillDaemon().Seconds() + 3 // each daemon may take a step at once, and the kernel's value drifts
	checkLimit(p, int64(float64(before)*math.Pow(15.0/16, steps)))
}

func switchTo(p *fixture.Plain, binary string) {
	p.T.Helper()
	_, err := p.Daemon.DoWith(p.Ctx, binary, "upgrade", p.BackingDir)
	p.Must(err)
	p.Daemon.SetBinary(binary)
}

// dirtyLimit returns the kernel's limit on the mount's dirty pages.
func dirtyLimit(p *fixture.Plain) int64 {
	p.T.Helper()
	var st unix.Stat_t
	p.Must(unix.Stat(p.View(""), &st))
	text, err := os.ReadFile(linux.BDIFile(fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)), "max_bytes"))
	p.Must(err)
	limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	p.Must(err)
	return limit
}

// checkLimit checks that the limit has a least value, and that the reserve covers it.
func checkLimit(p *fixture.Plain, least int64) {
	p.T.Helper()
	var reserve unix.Stat_t
	p.Must(unix.Stat(p.Path(".tierfs/reserve/late"), &reserve))
	if limit := dirtyLimit(p); limit < least || reserve.Blocks*512 < limit {
		p.T.Fatalf("a limit of %d bytes, which should be at least %d, has a reserve of %d", limit, least, reserve.Blocks*512)
	}
}

func segmentOf(partition int) string { return fmt.Sprintf("many-%d/%020d.log", partition, 0) }

// appendOf returns the content of the nth append, which goes to partition n % manyPartitions.
func appendOf(n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%7d\n", n), appendBytes/8) }

func storedBytes(p *fixture.Plain) (sum int64) {
	p.T.Helper()
	for partition := range manyPartitions {
		info, err := os.Stat(p.Path(segmentOf(partition)))
		p.Must(err)
		sum += info.Size()
	}
	return sum
}

// verifyAppends checks that the backing files contain exactly total appends.
func verifyAppends(p *fixture.Plain, total int) {
	p.T.Helper()
	for partition := range manyPartitions {
		var want []byte
		for n := partition; n < total; n += manyPartitions {
			want = append(want, appendOf(n)...)
		}
		if got := p.Read(segmentOf(partition)); !bytes.Equal(got, want) {
			p.T.Fatalf("partition %d differs, and has %d of %d bytes", partition, len(got), len(want))
		}
	}
	p.T.Logf("all %d MiB are on the disk", total*appendBytes>>20)
}

// appender is a process that appends to many segments. The test itself cannot keep them open, because
// each program that it starts would close them, which writes their dirty pages back.
type appender struct {
	p       *fixture.Plain
	input   io.Writer
	replies *bufio.Reader
}

const appenderVariable = "COMPAT_TEST_APPEND_TO"

func init() {
	if dir := os.Getenv(appenderVariable); dir != "" {
		if err := runAppender(dir); err != nil {
			fmt.Fprintln(os.Stderr, "appender:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

func startAppender(p *fixture.Plain) appender {
	p.T.Helper()
	cmd := exec.CommandContext(p.Ctx, "/proc/self/exe")
	cmd.Env = append(os.Environ(), appenderVariable+"="+p.View(""))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	p.Must(err)
	output, err := cmd.StdoutPipe()
	p.Must(err)
	p.Must(cmd.Start())
	p.T.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()         // do has reported any failure
	})
	return appender{p, input, bufio.NewReader(output)}
}

// do runs a command of runAppender, and returns the number of successful appends so far.
func (a appender) do(command string) string {
	a.p.T.Helper()
	_, err := fmt.Fprintln(a.input, command)
	a.p.Must(err)
	reply, err := a.replies.ReadString('\n')
	a.p.Must(err)
	return strings.TrimSpace(reply)
}

func runAppender(dir string) error {
	var files []*os.File
	for partition := range manyPartitions {
		path := filepath.Join(dir, segmentOf(partition))
		if err := os.Mkdir(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		file, err := os.Create(path)
		if err != nil {
			return err
		}
		files = append(files, file)
	}

	total := 0
	appendTo := func(file *os.File) error {
		if _, err := file.Write(appendOf(total)); err != nil {
			return err
		}
		total++
		return nil
	}
	each := func(do func(*os.File) error) error {
		for _, file := range files {
			if err := do(file); err != nil {
				return err
			}
		}
		return nil
	}

	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		var err error
		switch commands.Text() {
		case "append":
			err = each(appendTo)
		case "sync":
			// Like Kafka's checkpoints, the file shows a new daemon which process is the broker.
			err = errors.Join(each((*os.File).Sync), os.WriteFile(filepath.Join(dir, "checkpoint"), nil, 0o644))
		case "fill":
			for err == nil {
				err = each(appendTo)
				time.Sleep(50 * time.Millisecond) // testrules: a broker's rate, at which the kernel learns of a full disk in time
			}
			err = unlessFull(err)
		case "close":
			err = each(func(file *os.File) error { return unlessFull(file.Close()) })
		}
		if err != nil {
			return err
		}
		fmt.Println(total)
	}
	return nil
}

func unlessFull(err error) error {
	if errors.Is(err, unix.ENOSPC) {
		return nil
	}
	return err
}

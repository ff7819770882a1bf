//go:build nightly || raced

package takeover

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// fioJobs write each in its own way, and read what they wrote. The format takes a seed.
const fioJobs = `[global]
verify=crc32c
verify_fatal=1
do_verify=1
verify_state_save=0
randrepeat=0
randseed=%d
direct=0
size=8m
thread=0
unlink=1
[appends]
rw=write
bs=16k
fsync=16
[small]
rw=randwrite
bsrange=512-16k
bs_unaligned
fsync=64
[synced]
rw=write
bs=4k
size=1m
fsync=1
[large]
rw=write
bs=1m
size=32m
[mixed]
rw=randrw
bs=4k
fdatasync=32
[mapped]
ioengine=mmap
rw=randwrite
bs=4k
size=4m
fsync=128
`

// TestTakeoverUnderFio kills and upgrades daemons at random moments while fio writes and verifies
// data. fio must see no error and no wrong byte.
func TestTakeoverUnderFio(t *testing.T) {
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "cold", "held")
		p.MountAs(mode)
		p.Evict()
		p.Must(os.Mkdir(p.View("fio"), 0o755))
		stop, result := make(chan struct{}), make(chan fioResult, 1)
		random := seedtest.Rand(t)
		seed := random.Uint32()
		go func() { result <- fioUntil(p, stop, seed) }()
		binaries := []string{copyOf(t, fixture.RaceBinary), copyOf(t, fixture.RaceBinary)}
		kills, upgrades := takeovers()
		n := uint64(0)
		for ; n < uint64(kills+upgrades) && len(result) == 0; n++ {
			time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond) // a random moment
			if (n+1)%uint64((kills+upgrades)/upgrades) == 0 {
				_, err := p.Daemon.DoWith(p.Ctx, binaries[int(n)%2], "upgrade", p.BackingDir)
				p.Must(err)
				continue
			}
			_, err := p.Daemon.KillRole(daemon.Serves)
			p.Must(err)
			p.Must(p.Daemon.TakenOver(p.Ctx, n+1))
		}
		close(stop)
		r := <-result
		p.Must(r.err)
		t.Logf("after %d takeovers: fio has run %d times, its longest call took %v", n, r.runs, r.longest)
		if s := p.Status(); s.Takeovers != n {
			t.Errorf("status says %+v", s)
		}
		p.VerifyAll()
		p.Stop()
	})
}

// fioResult summarizes many runs.
type fioResult struct {
	runs    int
	longest time.Duration // of a read, a write or an fsync
	err     error
}

// fioUntil runs fio again and again, each time with the next seed.
func fioUntil(p *fixture.Plain, stop <-chan struct{}, seed uint32) (r fioResult) {
	for {
		longest, err := runFio(p, seed+uint32(r.runs))
		if err != nil {
			r.err = fmt.Errorf("run %d: %w", r.runs, err)
			return r
		}
		r.runs, r.longest = r.runs+1, max(r.longest, longest)
		select {
		case <-stop:
			return r
		default:
		}
	}
}

// runFio runs all jobs once.
func runFio(p *fixture.Plain, seed uint32) (longest time.Duration, err error) {
	cmd := exec.Command("fio", "--output-format=json", "--directory="+p.View("fio"), "-")
	var out, output bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Dir = strings.NewReader(fmt.Sprintf(fioJobs, seed)), &out, &output, p.T.TempDir()
	run, err := child.Start(cmd)
	if err != nil {
		return 0, err
	}
	select {
	case <-run.Done():
	case <-p.Ctx.Done():
		return 0, fmt.Errorf("fio does not end: %w", run.Kill())
	}
	if run.Err() != nil {
		return 0, fmt.Errorf("fio: %w: %s %.4000s", run.Err(), output.String(), out.String())
	}
	type latency struct {
		Total struct {
			Max float64 `json:"max"`
		} `json:"lat_ns"`
	}
	var report struct {
		Jobs []struct {
			Error             int
			Read, Write, Sync latency
		}
	}
	if err := json.Unmarshal(out.Bytes(), &report); err != nil || len(report.Jobs) == 0 {
		return 0, fmt.Errorf("fio said %.1000s: %w", out.String(), err)
	}
	for _, job := range report.Jobs {
		if job.Error != 0 {
			return 0, fmt.Errorf("fio: error %d: %s", job.Error, output.String())
		}
		for _, l := range []latency{job.Read, job.Write, job.Sync} {
			longest = max(longest, time.Duration(l.Total.Max))
		}
	}
	return longest, nil
}

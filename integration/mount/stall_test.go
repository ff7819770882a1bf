//go:build nightly

package mount

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// The test process keeps nothing open on these mounts, because its forked children would block too.

// These bounds are the promise under test.
const (
	responseLimit = 2 * time.Second
	reportLimit   = 30 * time.Second
)

// viewsOf requests everything that an operator looks at, and returns the responses by name.
func viewsOf(p *fixture.Plain) map[string]string {
	p.T.Helper()
	views := map[string]string{}
	timed := func(name string, request func() (string, error)) {
		began := time.Now()
		text, err := request()
		if took := time.Since(began); err != nil || took > responseLimit {
			p.T.Errorf("%s has responded after %v: %v", name, took, err)
		}
		views[name] = text
	}

	for _, path := range []string{"/metrics", "/api/status?topics=true", "/api/history", "/api/cluster", "/healthz", "/readyz"} {
		timed(path, func() (string, error) { return p.Daemon.Get(p.Ctx, path) })
	}
	timed("status", func() (string, error) { return p.Daemon.Do(p.Ctx, "status", "--topics", p.BackingDir) })
	timed("doctor", func() (string, error) {
		r, err := p.Daemon.Run(p.Ctx, "doctor", "--config", p.Daemon.Config(), p.BackingDir)
		return r.Stdout, err
	})
	return views
}

// reportsStall returns how many of the five views of a mount report a stall, and their responses.
func reportsStall(p *fixture.Plain) (reports int, views map[string]string) {
	views = viewsOf(p)
	cluster, err := p.Daemon.Run(p.Ctx, "status", "--from", p.Store.URL())
	p.Must(err)
	views["cluster"] = cluster.Stdout

	for name, text := range map[string]string{
		"/metrics": `tierfs_problem{code="disk-stalled",severity="error"} 1`, "/api/status?topics=true": `"disk-stalled"`,
		"status": "has stalled", "doctor": "has stalled", "cluster": "disk-stalled",
	} {
		if strings.Contains(views[name], text) {
			reports++
		}
	}
	return reports, views
}

// shell starts a script in a mount. The test waits for its end.
func shell(p *fixture.Plain, script string) {
	process, err := child.Start(exec.Command("sh", "-c", `cd "$0" && `+script, p.BackingDir))
	p.Must(err)
	p.T.Cleanup(func() { <-process.Done() })
}

func hang(p *fixture.Plain, disk *loopdisk.Cloud) (resume func()) {
	resume, err := disk.Hang()
	p.Must(err)
	return resume
}

func TestStalledDisk(t *testing.T) {
	freeze := func(p *fixture.Plain, disk *loopdisk.Cloud) func() { return loopdisk.Freeze(p.T, disk.Point) }
	for _, c := range []struct {
		name, fsType string
		stall        func(*fixture.Plain, *loopdisk.Cloud) (resume func())
		busy         bool
	}{
		{"frozen and idle", "ext4", freeze, false}, {"frozen and busy", "xfs", freeze, true},
		{"hung and idle", "xfs", hang, false}, {"hung and busy", "ext4", hang, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			disk := fixture.CloudDisk(t, c.fsType)
			p := fixture.NewPlainIn(t, disk.Point, fixture.FSStore(t), "[backup]\nenabled = true\n", "large", "held")
			p.Write("meta.properties", []byte("version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n"))
			if c.busy {
				p.Must(rig.DropPages(p.BackingDir))
				p.Must(disk.Limit(loopdisk.Limits{MiB: 2, IOPS: 750}))
			}
			p.Mount()
			p.Eventually("the cluster's status has the mount", func() bool {
				_, views := reportsStall(p)
				return strings.Contains(views["cluster"], "MkU3OEVBNTcwNTJENDM2Qk") && (c.busy || p.Status().UploadLag == 0)
			})
			before := p.Status()
			held := p.SegmentsIn("held")
			truncated, later := strings.TrimSuffix(held[2], ".log"), strings.TrimSuffix(held[3], ".log")
			if c.busy { // a truncation of the log begins with the later segments
				p.Eventually("the small segments are uploaded", func() bool { return p.Metric("tierfs_topic_upload_lag_bytes", "topic", "held") == 0 })
				p.Must(os.Rename(p.View(later+".log"), p.View(later+".log.deleted")))
				p.Must(errors.Join(os.Remove(p.View(later+".log.deleted")), os.Remove(p.View(later+".index"))))
			}

			resume := c.stall(p, disk)
			defer resume()
			began := time.Now()
			if c.busy { // these wait with the locks of a segment and of the root directory
				shell(p, "truncate --size=0 "+truncated+".log "+truncated+".index")
				shell(p, "echo 0 >checkpoint.tmp && sync checkpoint.tmp && mv checkpoint.tmp checkpoint")
			}

			var views map[string]string
			err := wait.Within(p.Ctx, reportLimit, func() (_ bool, err error) {
				var reports int
				reports, views = reportsStall(p)
				time.Sleep(time.Second) // testrules: each round starts three processes
				return reports == 5, nil
			})
			t.Logf("reported after %v", time.Since(began))
			if err != nil {
				t.Fatalf("not every view reports the stall:\n%s\n%s", views["doctor"], views["cluster"])
			}
			if c.busy && !strings.Contains(views["status"], "STALE") {
				t.Errorf("the daemon could collect its status, so this shows nothing:\n%s", views["status"])
			}
			if !strings.Contains(views["/api/status?topics=true"], `"controller":false`) {
				t.Error("doctor has had to look for a controller through the mount")
			}
			claimsBackup := strings.Contains(views["status"], "all committed") || strings.Contains(views["/metrics"], "\ntierfs_backup_age_seconds 0\n")
			if claimsBackup {
				t.Error("the backup counts as complete")
			}

			resume()
			p.Must(disk.Limit(loopdisk.Limits{}))
			p.Eventually("no view reports the stall", func() bool {
				reports, _ := reportsStall(p)
				return reports == 0
			})
			if after := p.Status(); after.PID != before.PID || after.Takeovers != 0 {
				t.Errorf("the daemon was replaced: %+v", after)
			}
		})
	}
}

func TestStatusWithHungStore(t *testing.T) {
	store, link := fixture.FaultyStore(t)
	p := fixture.NewPlain(t, store, "[backup]\nenabled = true\n", "large")
	link.Bandwidth(1 << 20)
	p.Must(link.Set(p.Ctx, proxy.Slow))
	p.Mount()
	p.AwaitOwner()

	p.Must(link.Set(p.Ctx, proxy.Hang))
	for range 3 {
		if doctor := viewsOf(p)["doctor"]; !strings.Contains(doctor, "has not responded") {
			t.Errorf("doctor does not name the store:\n%s", doctor)
		}
	}
	p.Must(link.Set(p.Ctx, proxy.Refuse)) // ends the hung requests
	p.Must(link.Set(p.Ctx, proxy.Pass))
}

// The slowest disk of the pacer's range is saturated by writes and fsyncs, and has many dirty
// pages.
func TestSaturatedDiskHasNotStalled(t *testing.T) {
	for _, fsType := range []string{"ext4", "xfs"} {
		t.Run(fsType, func(t *testing.T) {
			t.Parallel()
			disk := fixture.CloudDisk(t, fsType)
			p := fixture.NewPlainIn(t, disk.Point, fixture.FSStore(t), "", "large")
			p.Must(rig.DropPages(p.BackingDir))
			p.Mount()
			p.Must(disk.Limit(loopdisk.Limits{MiB: 30, IOPS: 200, Latency: 50 * time.Millisecond, Seek: 15 * time.Millisecond}))
			for i := range 4 {
				shell(p, fmt.Sprintf("while [ ! -e stop ]; do dd if=/dev/zero of=load-%d bs=1M count=200 conv=fsync status=none; done", i))
			}

			for began := time.Now(); time.Since(began) < 2*reportLimit; { // testrules: the absence of a problem is no event
				time.Sleep(5 * time.Second)
				if views := viewsOf(p); strings.Contains(views["status"], "has stalled") {
					t.Errorf("after %v:\n%s", time.Since(began), views["status"])
				}
			}
			if strings.Contains(p.Daemon.Log().Text(), "had stalled") {
				t.Error("the daemon has logged a stall")
			}
			p.Must(disk.Limit(loopdisk.Limits{}))
			p.Write("stop", nil)
			shell(p, "touch stop")
		})
	}
}

// The disk limits the uploads before and after a stall, which also interrupts their requests.
func TestStallDoesNotBlameTheLink(t *testing.T) {
	disk := fixture.CloudDisk(t, "xfs")
	store, _ := fixture.S3Store(t)
	p := fixture.NewPlainIn(t, disk.Point, store, "", "large")
	p.Mount()
	p.Evict()

	// The PUT of a segment that was written through the mount is its only read.
	_, err := p.Daemon.Do(p.Ctx, "pause", p.BackingDir)
	p.Must(err)
	dirs := []string{"large-0"}
	for i := range 12 {
		dir := fmt.Sprintf("new%d-0", i)
		dirs = append(dirs, dir)
		p.Must(os.Mkdir(p.View(dir), 0o755))
		for _, name := range p.SegmentsIn("large") {
			p.Must(os.WriteFile(p.View(filepath.Join(dir, filepath.Base(name))), p.Logs[name], 0o644))
		}
	}
	p.Must(os.WriteFile(p.View("replication-offset-checkpoint"), fixture.Checkpoint(dirs...), 0o644))
	p.Must(rig.DropPages(p.BackingDir))
	p.Must(rig.DropPages(p.Path("") + "/"))
	p.Must(disk.Limit(loopdisk.Limits{MiB: 4, IOPS: 750}))
	_, err = p.Daemon.Do(p.Ctx, "resume", p.BackingDir)
	p.Must(err)
	p.Eventually("uploads have begun", func() bool { return p.Status().Segments["uploaded"] > 8 })

	resume := hang(p, disk)
	defer resume()
	time.Sleep(time.Minute) // testrules: the rates of the status cover a minute
	resume()

	p.Eventually("the backlog is gone", func() bool {
		text, err := p.Daemon.Get(p.Ctx, "/api/status")
		p.Must(err)
		var s status.Status
		p.Must(json.Unmarshal([]byte(text), &s))
		if rates := s.UploadThroughput; rates != nil && rates.Limit == "link" {
			t.Fatalf("the status blames the link: %+v, %+v", rates, s.Problems)
		}
		return s.UploadLagBytes == 0
	})
}

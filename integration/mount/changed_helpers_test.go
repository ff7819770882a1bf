//go:build system

package mount

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/metrics/status"
)

// fullStatus returns all that `tierfs status --json` prints.
func fullStatus(p *fixture.Plain) (s status.Status) {
	p.T.Helper()
	r, err := p.Daemon.Run(p.Ctx, "status", "--json", p.BackingDir)
	p.Must(err)
	p.Must(json.Unmarshal([]byte(r.Stdout), &s))
	return s
}

// awaitDamage waits until the status has an error that names the partitions, and no other damage.
func awaitDamage(p *fixture.Plain, partitions ...string) status.Problem {
	p.T.Helper()
	var s status.Status
	p.Eventually("the status reports the damage", func() bool {
		s = fullStatus(p)
		return slices.EqualFunc(s.Damaged, partitions, func(d status.Damaged, name string) bool { return d.Partition == name })
	})

	i := slices.IndexFunc(s.Problems, func(problem status.Problem) bool { return problem.Code == "segments-damaged" })
	if i < 0 || s.Problems[i].Severity != status.SeverityError {
		p.T.Fatalf("the status has no error about the damage: %+v", s.Problems)
	}
	return s.Problems[i]
}

// wantNoDamage checks that the status has no damaged segment, and only the problems with these codes.
func wantNoDamage(p *fixture.Plain, codes ...string) {
	p.T.Helper()
	s := fullStatus(p)
	hasCode := func(problem status.Problem, code string) bool { return problem.Code == code }
	if len(s.Damaged) > 0 || !slices.EqualFunc(s.Problems, codes, hasCode) {
		p.T.Errorf("the status has %+v and %+v", s.Damaged, s.Problems)
	}
}

// isEvicted reports whether the eviction of a segment is complete.
func isEvicted(p *fixture.Plain, name string) bool {
	stem := p.Path(strings.TrimSuffix(name, ".log"))
	_, remoteErr := os.Lstat(stem + ".remote")
	_, uploadedErr := os.Lstat(stem + ".uploaded")
	return remoteErr == nil && errors.Is(uploadedErr, os.ErrNotExist)
}

// wantUploads checks that the markers name exactly these uploads, and that the store has them.
func wantUploads(p *fixture.Plain, want map[string]string) {
	p.T.Helper()
	if got := p.Live(); !slices.Equal(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))) {
		p.T.Errorf("the markers name %v, want %v", got, want)
	}
	for upload := range want {
		if !p.Has(upload) {
			p.T.Errorf("the store has lost %s", upload)
		}
	}
}

// wantThroughCache reads an open segment as a broker does, through the page cache.
func wantThroughCache(p *fixture.Plain, f *os.File, name string) {
	p.T.Helper()
	got, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<30))
	if err != nil || !bytes.Equal(got, p.Logs[name]) {
		p.T.Errorf("%s: %d bytes differ from the %d that were written, %v", name, len(got), len(p.Logs[name]), err)
	}
	if info, err := f.Stat(); err != nil || info.Size() != int64(len(p.Logs[name])) {
		p.T.Errorf("%s: the status is %+v, %v; want %d bytes", name, info, err, len(p.Logs[name]))
	}
}

// holdOpen opens a segment as Kafka does, until the test ends.
func holdOpen(p *fixture.Plain, name string) *os.File {
	p.T.Helper()
	f, err := os.OpenFile(p.View(name), os.O_RDWR, 0)
	p.Must(err)
	p.T.Cleanup(func() { _ = f.Close() }) // the test may have closed it
	return f
}

// wantExit runs a command, and checks its exit status and that its output contains a text.
func wantExit(p *fixture.Plain, code int, text string, args ...string) {
	p.T.Helper()
	r, err := p.Daemon.Run(p.Ctx, append(args, p.BackingDir)...)
	p.Must(err)
	if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, text) {
		p.T.Errorf("tierfs %s: exit status %d\n%s%s\nwant %d and %q", strings.Join(args, " "), r.Code, r.Stdout, r.Stderr, code, text)
	}
}

// flipBehindMount flips a bit of a backing file, as a bad disk does.
func flipBehindMount(p *fixture.Plain, name string, at int) {
	p.T.Helper()
	info, err := os.Stat(p.Path(name))
	p.Must(err)
	b := p.Read(name)
	b[at] ^= 1
	p.Write(name, b)
	p.Must(os.Chtimes(p.Path(name), info.ModTime(), info.ModTime()))
}

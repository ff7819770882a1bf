package integration

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// chunkDamages are what can happen to a chunk file.
var chunkDamages = map[string]func(path string) error{
	"truncated":   func(path string) error { return os.Truncate(path, 50_000) },
	"emptied":     func(path string) error { return os.Truncate(path, 0) },
	"extended":    func(path string) error { return appendTo(path, make([]byte, 5000)) },
	"overwritten": func(path string) error { return overwriteAt(path, 30_000, "other bytes than before") },
	"header":      func(path string) error { return overwriteAt(path, 0, "no chunk") },
	"removed":     os.Remove,
	"directory":   func(path string) error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o700)) },
	"link":        func(path string) error { return errors.Join(os.Remove(path), os.Symlink("/etc/passwd", path)) },
}

func appendTo(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

func overwriteAt(path string, off int64, with string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(with), off)
	return errors.Join(err, f.Close())
}

// TestDamagedCache corrupts the cache's files in every way, both during reads and while unmounted.
// Every read must return the correct bytes.
func TestDamagedCache(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), "", "a", "b", "c")
	p.mount()
	p.evict()
	damaged := map[string]string{} // the kind of damage, by segment
	for i, how := range slices.Sorted(maps.Keys(chunkDamages)) {
		topic := string(rune('a' + i/(segmentsOf-1)))
		damaged[p.segmentsIn(topic)[i%(segmentsOf-1)]] = how
	}
	for name := range damaged {
		p.warm(name)
		p.eventually(name+" is on the cache's disk", func() bool { // until then, reads are served from memory
			return slices.ContainsFunc(p.chunksOf(name), func(path string) bool { return !strings.HasSuffix(path, ".part") })
		})
	}
	if n := p.damageChunks(damaged); n < len(damaged) {
		t.Errorf("%d chunks were there", n)
	}
	p.underReaders(damaged, func() { p.damageChunks(damaged) })
	for name := range damaged {
		p.warm(name)
	}
	p.stop()
	p.damageChunks(damaged)
	p.mount()
	for name := range damaged {
		p.whole(name)
	}
	if p.metric("tierfs_cache_bad_chunks_total") == 0 {
		t.Error("no damage was seen")
	}
	for name := range damaged {
		p.warm(name)
	}
	p.stop()
}

// chunksOf are the paths of the cache's files of a segment.
func (p *plain) chunksOf(name string) []string {
	p.t.Helper()
	dir, file := filepath.Split(name)
	object := fmt.Sprintf("*_%s_*_%s-*", filepath.Clean(dir), strings.TrimSuffix(file, ".log"))
	chunks, err := filepath.Glob(p.path(filepath.Join(".tierfs/cache/chunks", object, "*")))
	p.must(err)
	return chunks
}

// damageChunks corrupts the chunk files of the segments and returns their number. It skips files
// that are deleted concurrently.
func (p *plain) damageChunks(damaged map[string]string) (files int) {
	p.t.Helper()
	for name, how := range damaged {
		chunks := p.chunksOf(name)
		files += len(chunks)
		for _, path := range chunks {
			if err := chunkDamages[how](path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				p.t.Errorf("%s: %v", how, err)
			}
		}
	}
	return files
}

// underReaders calls do while readers repeatedly read the segments.
func (p *plain) underReaders(names map[string]string, do func()) {
	p.t.Helper()
	var stop atomic.Bool
	var begun, all sync.WaitGroup
	for name := range names {
		begun.Add(1)
		all.Go(func() {
			p.whole(name)
			begun.Done()
			for !stop.Load() {
				p.whole(name)
			}
		})
	}
	begun.Wait()
	do()
	stop.Store(true)
	all.Wait()
}

// TestStrangeAnswers makes the store return invalid responses to the first read of evicted data.
// The read waits, and returns the correct bytes once the store recovers.
func TestStrangeAnswers(t *testing.T) {
	t.Parallel()
	store, faults := faultyStore(t)
	p := newPlain(t, store, "[fetch]\ntimeout = \"5 m\"\n", "cold")
	p.mount()
	p.evict()
	for i, mode := range []proxy.Mode{proxy.SlowDown, proxy.OtherRange, proxy.ShortResponse} {
		t.Run(mode.String(), func(t *testing.T) {
			p := p.in(t)
			p.must(faults.Set(p.ctx, mode))
			r := p.reads(p.segmentsIn("cold")[i])
			p.eventually("it is asked again", func() bool {
				asked := slices.DeleteFunc(faults.Requests(), func(r proxy.Request) bool { return r.Mode != mode || r.Method != "GET" })
				return len(asked) > 1
			})
			if !r.Running() {
				t.Errorf("the reader has ended with %d: %s", r.ExitCode(), r.said.String())
			}
			p.must(faults.Set(p.ctx, proxy.Pass))
			p.must(r.ends(wait.Timeout()))
			if r.ExitCode() != 0 || r.got.String() != string(p.logs[r.name]) {
				t.Errorf("%d bytes of %d, status %d, %s", r.got.Len(), len(p.logs[r.name]), r.ExitCode(), r.said.String())
			}
		})
	}
	p.stop()
}

//go:build system

package deleted

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume"
)

// Once the backup's periods are over, deleted topics have left nothing in the bucket, on the disks
// or in the maps and slices of the mounts.
func TestChurnLeavesNothing(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		brokers := []*broker{w.keeping("a", 1, withTails), w.keeping("b", 2, withTails)}

		w.churn(brokers, 0, 2)
		before := w.census(brokers)
		w.churn(brokers, 2, 22)
		after := w.census(brokers)

		t.Logf("%d kinds of entries, %d objects, %d files", len(after), after["objects"], after["files"])
		if diff := cmp.Diff(before, after); diff != "" {
			t.Errorf("20 more deleted topics have changed these counts:\n%s", diff)
		}
	})
}

// churn takes the topics with a range of numbers through their lives, and lets all periods pass.
func (w *world) churn(brokers []*broker, from, next int) {
	each := func(do func(b *broker, dir string)) {
		for _, b := range brokers {
			for i := from; i < next; i++ {
				do(b, fmt.Sprintf("churn%d-0", i))
			}
		}
	}
	checkpoint := fmt.Sprintf("0\n%d\nt 0 40\n", next-from+1)
	for i := from; i < next; i++ {
		checkpoint += fmt.Sprintf("churn%d 0 %d\n", i, 3*perSegment)
	}

	each((*broker).createPartition)
	for _, b := range brokers {
		b.write("recovery-point-offset-checkpoint", checkpoint)
		b.write(bucket.WatermarkFile, checkpoint)
	}
	w.after(3 * settle)
	each(func(b *broker, dir string) {
		if len(w.keys("/"+dir+"/")) == 0 || len(w.keys("/pack-")) == 0 {
			w.t.Fatalf("the store lacks segments or the tail of %s", dir)
		}
		b.In(dir, func(d volume.Dir) { // retention
			name := backing.SegmentName(0)
			b.must(b.volume.Namespace.Rename(d, name, d, name+".deleted", 0))
		})
	})
	w.after(settle)

	each(func(b *broker, dir string) {
		to := dir + strings.TrimPrefix(renamed, partition)
		b.In(".", func(root volume.Dir) { b.must(b.volume.Namespace.Rename(root, dir, root, to, 0)) })
		b.removeDir(to)
		b.commit(b.end)
	})
	w.after(3 * period)
}

// createPartition creates two sealed segments and an active one through the volume.
func (b *broker) createPartition(dir string) {
	b.must(os.Mkdir(filepath.Join(b.Dir, dir), 0o755))
	b.write(dir+"/"+bucket.TopicFile, fmt.Sprintf("version: 0\ntopic_id: %021sA", dir))
	b.write(dir+"/"+bucket.LeaderEpochFile, "0\n1\n0 0\n")

	b.In(dir, func(d volume.Dir) {
		for i := range uint64(3) {
			fd, entry, err := b.volume.Namespace.Create(d, backing.SegmentName(i*perSegment), unix.O_RDWR, 0o644)
			b.must(err)
			log, _ := content(oldID, i*perSegment)
			_, err = unix.Write(fd, log)
			b.must(err)
			b.must(unix.Close(fd))
			entry.File.Release()
		}
	})
}

// census counts the objects, the files, and the elements in each field of the mounts' types.
func (w *world) census(brokers []*broker) map[string]int {
	c := counter{counts: map[string]int{"objects": len(w.store.Keys())}, visited: map[visit]bool{}}
	for _, b := range brokers {
		c.walk("mount", reflect.ValueOf([]any{b.volume, b.loops, b.manifests, b.backup}))
		w.must(filepath.WalkDir(b.Dir, func(_ string, _ fs.DirEntry, err error) error {
			c.counts["files"]++
			return err
		}))
	}
	delete(c.counts, "share.Group.claims") // the next claim removes those that have expired
	return c.counts
}

type counter struct {
	counts  map[string]int
	visited map[visit]bool
}

type visit struct {
	address uintptr
	of      reflect.Type
}

// walk counts the elements of the maps and slices that v leads to. It cannot see into closures,
// channels or the types of other modules.
func (c counter) walk(field string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Interface:
		c.walk(field, v.Elem())
	case reflect.Pointer:
		if at := (visit{v.Pointer(), v.Type()}); !c.visited[at] {
			c.visited[at] = true
			c.walk(field, v.Elem())
		}
	case reflect.Struct:
		if pkg := v.Type().PkgPath(); !strings.Contains(pkg, "/tierfs/") || strings.HasSuffix(pkg, "/sim") {
			return
		}
		for i := range v.NumField() {
			c.walk(v.Type().String()+"."+v.Type().Field(i).Name, v.Field(i))
		}
	case reflect.Map, reflect.Slice:
		if v.Type() == reflect.TypeFor[[]byte]() {
			return
		}
		for _, element := range v.Seq2() {
			if v.Kind() == reflect.Slice && element.IsZero() { // a free slot of a hash table
				continue
			}
			c.counts[field]++
			c.walk(field, element)
		}
	}
}

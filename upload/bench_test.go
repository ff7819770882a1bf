//go:build system

package upload

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload/evict"
)

const benchSegments = 8

// benchBackingDir creates a Kafka partition with segments of 64 MiB.
func benchBackingDir(b *testing.B) (root string, logs []string, size int64) {
	b.Helper()
	root = b.TempDir()
	check(b, os.WriteFile(filepath.Join(root, "meta.properties"), []byte("node.id=1\n"), 0o644))
	check(b, os.Mkdir(filepath.Join(root, "a-0"), 0o755))
	next := uint64(0)
	for range benchSegments {
		start := next
		var log, index []byte
		log, index, next = segmenttest.Kafka(start, 256, 32, 8<<10)
		path := filepath.Join(root, logName("a-0", start))
		check(b, os.WriteFile(path, log, 0o644))
		check(b, os.WriteFile(strings.TrimSuffix(path, ".log")+".index", index, 0o644))
		logs, size = append(logs, path), size+int64(len(log))
	}
	check(b, os.WriteFile(filepath.Join(root, logName("a-0", next)), nil, 0o644))
	unix.Sync()
	return root, logs, size
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// BenchmarkOnePartition uploads the backlog of one partition to a directory store. As a baseline,
// it also puts the same files directly.
func BenchmarkOnePartition(b *testing.B) {
	root, logs, size := benchBackingDir(b)
	for _, c := range []struct {
		name string
		run  func(*testing.B, *dirstore.Store)
	}{
		{"tierfs", func(b *testing.B, s *dirstore.Store) { benchBackground(b, s, root) }},
		{"raw", func(b *testing.B, s *dirstore.Store) { benchPuts(b, s, logs) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.SetBytes(size)
			for b.Loop() {
				b.StopTimer()
				dir, err := os.MkdirTemp(b.TempDir(), "")
				check(b, err)
				s, err := dirstore.Open(dir)
				check(b, err)
				b.StartTimer()
				c.run(b, s)
				b.StopTimer()
				check(b, s.Close())
				check(b, os.RemoveAll(dir))
				b.StartTimer()
			}
		})
	}
}

func benchPuts(b *testing.B, s *dirstore.Store, logs []string) {
	for _, path := range logs {
		f, err := os.Open(path)
		check(b, err)
		info, err := f.Stat()
		check(b, err)
		body, err := objstore.NewBody(f, info.Size())
		check(b, err)
		check(b, storetest.ErrOf(s.Put(b.Context(), filepath.Base(path), body, objstore.PutOptions{IfAbsent: true})))
		check(b, f.Close())
	}
}

// benchBackground mounts the partition and uploads it, and then discards the upload state.
func benchBackground(b *testing.B, s *dirstore.Store, root string) {
	fd, err := unix.Open(root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	check(b, err)
	v, err := volume.Open(b.Context(), volume.Options{Root: fd, Store: bucket.Plain(s), Prefix: "p"})
	check(b, err)
	bg := New(complete(Options{
		Volume: v, Store: bucket.Plain(s), ConditionalWrites: true, Retention: keepAll(),
		Features: func() objstore.Features { return objstore.Features{EnforcesChecksum: true, ConditionalPut: true} },
	}))
	ctx, cancel := context.WithCancel(b.Context())
	ended := make(chan error)
	go func() { ended <- bg.Run(ctx) }()
	for {
		changed := bg.uploader.changed.Wait()
		if p, ok := v.Table.PartitionOf("a-0"); ok && uploadedOf(p) == benchSegments {
			break
		}
		<-changed
	}
	cancel()
	check(b, <-ended)
	b.StopTimer()
	check(b, v.Close())
	check(b, unix.Close(fd))
	for _, pattern := range []string{".tierfs*", "a-0/.tierfs*", "a-0/*.uploaded"} {
		names, err := filepath.Glob(filepath.Join(root, pattern))
		check(b, err)
		for _, name := range names {
			check(b, os.RemoveAll(name))
		}
	}
	b.StartTimer()
}

func uploadedOf(p *volume.Partition) (n int) {
	for _, s := range p.Segments() {
		if s.State == volume.Uploaded {
			n++
		}
	}
	return n
}

// BenchmarkRehydrate rehydrates a remote partition from a directory store. As a baseline, it also
// gets and writes the same objects directly.
func BenchmarkRehydrate(b *testing.B) {
	root, _, size := benchBackingDir(b)
	everyCheckpoint(b, root)
	s, err := dirstore.Open(b.TempDir())
	check(b, err)
	defer s.Close()
	fd, err := unix.Open(root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	check(b, err)
	defer unix.Close(fd)
	v, err := volume.Open(b.Context(), volume.Options{Root: fd, Store: bucket.Plain(s), Prefix: "p"})
	check(b, err)
	defer v.Close()
	bg := New(complete(Options{
		Volume: v, Store: bucket.Plain(s), ConditionalWrites: true, Retention: keepAll(),
		Features: func() objstore.Features { return objstore.Features{EnforcesChecksum: true, ConditionalPut: true} },
	}))
	ctx, cancel := context.WithCancel(b.Context())
	ended := make(chan error)
	go func() { ended <- bg.Run(ctx) }()
	defer func() { cancel(); check(b, <-ended) }()
	eviction := func() {
		_, err := bg.Evictor.EvictNow(b.Context(), nil, true, nil)
		check(b, err)
	}
	eviction()
	b.Run("tierfs", func(b *testing.B) {
		b.SetBytes(size)
		for b.Loop() {
			r, err := bg.Evictor.Rehydrate(b.Context(), evict.RehydrateOptions{})
			check(b, err)
			if r.Back.Segments != benchSegments {
				b.Fatalf("%+v", r)
			}
			b.StopTimer()
			eviction()
			b.StartTimer()
		}
	})
	b.Run("raw", func(b *testing.B) {
		b.SetBytes(size)
		for b.Loop() {
			benchGets(b, v, s, b.TempDir())
		}
	})
}

// benchGets downloads the partition's objects with the concurrency of Rehydrate, writes them to
// files, and syncs the files.
func benchGets(b *testing.B, v *volume.Volume, s *dirstore.Store, dir string) {
	var g errgroup.Group
	g.SetLimit(evict.RehydrateConcurrency)
	page, err := s.List(b.Context(), "p/"+v.Owner.Identity().Name+"/a-0/", "", objstore.ListOptions{})
	check(b, err)
	for _, o := range page.Objects {
		if !strings.HasSuffix(o.Key, ".log") {
			continue
		}
		g.Go(func() error {
			body, err := s.GetRange(b.Context(), o.Key, 0, o.Size)
			if err != nil {
				return err
			}
			defer body.Close()
			f, err := os.Create(filepath.Join(dir, filepath.Base(o.Key)))
			if err != nil {
				return err
			}
			_, err = io.CopyBuffer(struct{ io.Writer }{f}, body, make([]byte, 1<<20))
			return errors.Join(err, f.Sync(), f.Close())
		})
	}
	check(b, g.Wait())
}

// everyCheckpoint writes checkpoints that make every segment evictable.
func everyCheckpoint(b *testing.B, root string) {
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		check(b, os.WriteFile(filepath.Join(root, name), []byte("0\n1\na 0 1000000000\n"), 0o644))
	}
}

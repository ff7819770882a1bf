package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/s3/s3test"
)

// stackRun transfers a file to an S3 server and back, both through tierfs' store layers and
// directly through the SDK.
type stackRun struct {
	store objstore.Store
	raw   *s3test.Raw
	file  *os.File
	size  int64
	puts  int // in a round: as many as take about a second
	gets  int
	buf   []byte
}

// stackRows compares PUTs and GETs of three sizes. On tierfs' side the checksum is computed first,
// as for an upload.
func stackRows(ctx context.Context, b bench) (rows []row, err error) {
	server, err := b.s3Server(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, server.Stop()) }()
	bare, err := rawS3(ctx, server.Endpoint, server.bucket)
	if err != nil {
		return nil, err
	}
	run := stackRun{store: objstore.Decorate(bare, objstore.Options{}), raw: server.Raw(server.bucket), buf: make([]byte, 1<<20)}
	for _, c := range []struct {
		what             string
		size, puts, gets int
	}{{"1 MiB", 1 << 20, 128, 1024}, {"64 MiB", 64 << 20, 4, 32}, {"1 GiB", b.scaled(1 << 30), 1, 8}} {
		run.size = int64(c.size)
		run.puts = c.puts
		run.gets = c.gets
		more, err := run.rows(ctx, b, c.what)
		rows = append(rows, more...)
		if err != nil {
			return rows, err
		}
	}
	return rows, nil
}

func (r *stackRun) rows(ctx context.Context, b bench, what string) (rows []row, err error) {
	path := filepath.Join(b.root, "object")
	r.file, err = os.Create(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(joined(err, r.file.Close()), os.Remove(path)) }()
	for off := int64(0); off < r.size; off += int64(len(r.buf)) {
		for i := range r.buf {
			r.buf[i] = byte(i*7>>3) ^ byte(off>>20)
		}
		if _, err := r.file.WriteAt(r.buf, off); err != nil {
			return nil, err
		}
	}
	body, err := objstore.NewBody(r.file, r.size)
	if err != nil {
		return nil, err
	}
	const goal = "0.9 (aim 0.98)"
	puts, err := compare(ctx, b.rounds, "PUT of "+what+", S3 (versitygw)", "MiB/s", goal,
		r.side("tierfs", r.puts, func(key string) error {
			body, err := objstore.NewBody(r.file, r.size)
			if err != nil {
				return err
			}
			return r.store.Put(ctx, key, body, objstore.PutOptions{IfAbsent: true})
		}), r.side("SDK", r.puts, func(key string) error { return r.raw.Put(ctx, key, r.file, r.size, body.CRC64NVME) }))
	if err != nil {
		return nil, err
	}
	const key = "read"
	if err := r.store.Put(ctx, key, body, objstore.PutOptions{}); err != nil {
		return nil, err
	}
	gets, err := compare(ctx, b.rounds, "GET of "+what+", S3 (versitygw)", "MiB/s", goal,
		r.side("tierfs", r.gets, func(string) error { return r.get(ctx, key) }),
		r.side("SDK", r.gets, func(string) error { return r.raw.Get(ctx, key, r.size, r.buf) }))
	return []row{puts, gets}, joined(err, r.store.Delete(ctx, key))
}

// side calls do the given number of times, each with its own key, and removes the objects after the
// measurement.
func (r *stackRun) side(name string, times int, do func(key string) error) side {
	return side{name: name, run: func(ctx context.Context) (float64, error) {
		var keys []string
		began := time.Now()
		for i := range times {
			keys = append(keys, fmt.Sprint(name, "-", i))
			if err := do(keys[i]); err != nil {
				return 0, err
			}
		}
		rate := float64(r.size) * float64(times) / (1 << 20) / time.Since(began).Seconds()
		return rate, r.store.Delete(ctx, keys...)
	}}
}

// get reads an object to its end, and throws it away.
func (r *stackRun) get(ctx context.Context, key string) error {
	body, err := r.store.GetRange(ctx, key, 0, r.size)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, body, r.buf)
	return joined(err, body.Close())
}

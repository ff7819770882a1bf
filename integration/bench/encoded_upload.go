package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	bigPieces = 16 // of a segment that is uploaded: 1 GiB
	bigs      = 4  // partitions with one each
)

// jsonBatchSize is the default of a producer's batch.size.
const jsonBatchSize = 16 << 10

// encoding is a way to store segments.
type encoding struct {
	name                  string
	compressed, encrypted bool
}

var (
	plainEncoding      = encoding{name: "plain"}
	encryptedEncoding  = encoding{name: "encrypted", encrypted: true}
	compressedEncoding = encoding{name: "compressed", compressed: true}

	// encodings ends with the baseline.
	encodings = []encoding{encryptedEncoding, compressedEncoding, {"compressed and encrypted", true, true}, plainEncoding}
)

// encodedStore returns a new bucket behind an endpoint, with the settings of an encoding.
func (b bench) encodedStore(ctx context.Context, server *s3Server, endpoint string, e encoding) (rig.Store, error) {
	bucket, err := server.MakeBucket(ctx)
	if err != nil {
		return rig.Store{}, err
	}
	store := (&s3Server{server.Server, bucket}).at(endpoint)
	return b.withEncoding(ctx, store, e, filepath.Join(b.root, filepath.Base(server.Dir)+"-"+bucket+".key"))
}

// withEncoding adds the settings of an encoding to a store. It creates the file identity if needed.
func (b bench) withEncoding(ctx context.Context, store rig.Store, e encoding, identity string) (rig.Store, error) {
	if e.compressed {
		store.Env = append(store.Env, "TIERFS_STORE_COMPRESSION=auto")
	}
	if e.encrypted {
		if out, err := exec.CommandContext(ctx, b.binary, "keys", "new", identity).CombinedOutput(); err != nil {
			return rig.Store{}, fmt.Errorf("tierfs keys new: %w: %s", err, out)
		}
		store.Env = append(store.Env, "TIERFS_ENCRYPTION_IDENTITY_FILE="+identity)
	}
	return store, nil
}

// mountEncoded mounts a volume that evicts only on request.
func (v *volume) mountEncoded(ctx context.Context, b bench, store rig.Store) error {
	const settings = "[cache]\nsize_percent = 90\n[retention]\ndefault_local_retention_age = \"unlimited\"\ndisk_high_percent = 100\n"
	return v.mount(ctx, b, store, "layout = \"kafka\"", settings)
}

// storedAs fails if the objects of a volume do not have an encoding, which would mislabel the
// measurement. Compression makes them smaller than the segments, and encryption alone larger.
func (v *volume) storedAs(ctx context.Context, e encoding) error {
	segments, err := v.d.Metric(ctx, "tierfs_stored_segment_bytes")
	stored, storedErr := v.d.Metric(ctx, "tierfs_stored_bytes")
	skipped, skippedErr := v.d.Metric(ctx, "tierfs_compression_skipped_total")
	if err = joined(joined(err, storedErr), skippedErr); err != nil {
		return err
	}
	if skipped > 0 || stored < segments != e.compressed || (!e.compressed && stored > segments != e.encrypted) {
		return fmt.Errorf("%s: %.0f bytes of segments are stored as %.0f bytes, and compression was skipped %.0f times", e.name, segments, stored, skipped)
	}
	return nil
}

// encodedUploadRows measures what each encoding adds to the daemon's CPU time and memory while it
// uploads 1 GiB segments of JSON at full concurrency. Each encoding runs once, except that the plain
// upload runs first and last, as the control.
func encodedUploadRows(ctx context.Context, b bench) (rows []row, err error) {
	server, err := b.s3Server(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, server.Stop()) }()
	v, err := newVolume(filepath.Join(b.root, "encoded-uploads"))
	if err != nil {
		return nil, err
	}
	batches := jsonBatches(segmentBytes, jsonBatchSize, nil)
	for n := range bigs {
		if _, err := v.fillWith(fmt.Sprint("big-", n), 1, b.scaled(bigPieces), batches); err != nil {
			return nil, err
		}
	}
	// Compression alone would take another two minutes, and needs less of both than with encryption.
	encodings := slices.DeleteFunc(slices.Clone(encodings), func(e encoding) bool { return e.compressed && !e.encrypted })
	encodings = slices.Insert(encodings, 0, encoding{name: "plain again (control)"})
	cpu := make([]float64, len(encodings))
	peak := make([]float64, len(encodings))
	for i, e := range encodings {
		cpu[i], peak[i], err = b.uploadEncoded(ctx, v, server, e)
		if err != nil {
			return nil, err
		}
	}
	plain := len(encodings) - 1
	what := fmt.Sprintf("Daemon during %d concurrent uploads of JSON: ", bigs)
	for _, figure := range []struct {
		name, unit, goal string
		values           []float64
	}{{"CPU time per GiB", "ms", "", cpu}, {"peak RSS", "MiB", "at most 64 MiB", peak}} {
		rows = append(rows, row{what: what + figure.name, unit: figure.unit, left: plainEncoding.name, lefts: figure.values[plain:]})
		for i, e := range encodings[:plain] {
			added := figure.values[i] - figure.values[plain]
			rows = append(rows, row{what: what + "additional " + figure.name, unit: figure.unit, goal: figure.goal, left: e.name, lefts: []float64{added}})
		}
	}
	return rows, os.RemoveAll(v.backingDir)
}

// sealTime returns the milliseconds that age's cipher needs for size bytes that are in the CPU's cache.
func sealTime(size int) (float64, error) {
	const chunk = 64 << 10
	aead, err := chacha20poly1305.New(make([]byte, chacha20poly1305.KeySize))
	if err != nil {
		return 0, err
	}
	buf := make([]byte, chunk, chunk+aead.Overhead())
	nonce := make([]byte, aead.NonceSize())
	began := time.Now()
	for range size / chunk {
		aead.Seal(buf[:0], nonce, buf, nil)
	}
	return float64(time.Since(began).Milliseconds()), nil
}

// uploadEncoded uploads the volume to a new bucket, and then undoes that. It returns the daemon's
// CPU time in milliseconds per GiB of segments, and its peak RSS in MiB.
func (b bench) uploadEncoded(ctx context.Context, v *volume, server *s3Server, e encoding) (cpu, peak float64, err error) {
	store, err := b.encodedStore(ctx, server, server.Endpoint, e)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = joined(joined(err, v.unmount()), joined(forget(v.backingDir), os.RemoveAll(store.Root))) }()
	if err := v.mountEncoded(ctx, b, store); err != nil {
		return 0, 0, err
	}
	// Poll rarely, because a scrape also costs the daemon CPU time.
	err = until(ctx, time.Second, func() (bool, error) {
		done, err := v.d.Metric(ctx, "tierfs_uploads_total", "result", "ok")
		return int(done) >= bigs, err
	})
	if err != nil {
		return 0, 0, err
	}
	if peak, err = memoryOf(v.d, daemon.Serves, "VmHWM"); err != nil {
		return 0, 0, err
	}
	seconds, err := v.d.Metric(ctx, "process_cpu_seconds_total")
	return seconds * 1000 * bigPieces / float64(bigs*b.scaled(bigPieces)), peak, joined(err, v.storedAs(ctx, e))
}

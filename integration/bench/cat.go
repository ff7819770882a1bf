package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/archive/catalog/catalogtest"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

const (
	catTopic    = "events"
	catSegments = 16
	catRecords  = 1 << 20 // of 1 KiB
)

// storeReader runs commands that have only the settings of a store.
type storeReader struct {
	binary, config string
	env            []string
}

func (b bench) storeReader(store rig.Store) (storeReader, error) {
	r := storeReader{b.binary, filepath.Join(b.root, "reader.toml"), append(os.Environ(), store.Env...)}
	return r, os.WriteFile(r.config, []byte(store.Settings), 0o600)
}

func (r storeReader) cat(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, r.binary, append([]string{"cat", "--config", r.config}, args...)...)
	cmd.Env = r.env
	return cmd
}

// catRows compares `tierfs cat --format raw` with raw GETs. Its output goes to /dev/null.
func catRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	store := server.at(link.Endpoint)
	if err := writeCatStore(ctx, store.Root, b.scaled(catSegments)); err != nil {
		return nil, err
	}
	reader, errReader := b.storeReader(store)
	objects, errObjects := store.Objects("", ".log")
	raw, errRaw := rawS3(ctx, link.Endpoint, server.bucket)
	if err := errors.Join(errReader, errObjects, errRaw); err != nil {
		return nil, err
	}
	link.Latency(scanLatency)
	cat := func(ctx context.Context, args ...string) *exec.Cmd {
		return reader.cat(ctx, append(args, "--store-prefix", catalogtest.Prefix, "--format", "raw", catTopic)...)
	}
	whole := readingSide("the whole command", objects, func(ctx context.Context) error { return runSilently(cat(ctx)) })
	whole.goal = "0.8"
	streaming := side{name: "without its startup", run: func(ctx context.Context) (float64, error) {
		startup, err := firstLine(cat(ctx, "--count", "1"))
		began := time.Now().Add(startup)
		err = joined(err, runSilently(cat(ctx)))
		return readRate(objects, began), err
	}}
	gets, err := fastestGETs(ctx, raw, objects)
	if err != nil {
		return nil, err
	}
	floor := readingSide("floor (GETs, a CRC and a copy)", objects, func(ctx context.Context) error { return verifyAll(ctx, raw, objects) })
	what := fmt.Sprintf("`cat --format raw` of %d segments, store at %v", len(objects), scanLatency)
	return compareAll(ctx, b.rounds, what, "MiB/s", whole, streaming, floor, gets)
}

// fastestGETs returns raw GETs with the number of parallel requests that is fastest in a trial.
func fastestGETs(ctx context.Context, store objstore.Store, objects map[string]int64) (fastest side, err error) {
	var best float64
	for _, workers := range []int{scanWorkers / 2, scanWorkers, 2 * scanWorkers, 4 * scanWorkers} {
		gets := rawGETs(store, objects, workers)
		rate, err := gets.run(ctx)
		if err != nil {
			return side{}, err
		}
		if rate > best {
			fastest = gets
			best = rate
		}
	}
	return fastest, nil
}

// verifyAll does the least that cat must do with each byte. It keeps each chunk in a buffer,
// computes its CRC-32C, and copies it to an output buffer.
func verifyAll(ctx context.Context, store objstore.Store, objects map[string]int64) error {
	const outputSize = 128 << 10
	return getAll(ctx, store, objects, scanWorkers, outputSize+coldChunk, func(r io.Reader, size int64, buffer []byte) error {
		output := buffer[:outputSize]
		chunk := buffer[outputSize : outputSize+size]
		_, err := io.ReadFull(r, chunk)
		_, _ = crc32.New(crc32.MakeTable(crc32.Castagnoli)).Write(chunk) // it cannot fail
		for len(chunk) > 0 {
			chunk = chunk[copy(output, chunk):]
		}
		return err
	})
}

// getAll fetches all chunks of the objects, and passes each to use with its worker's buffer.
func getAll(ctx context.Context, store objstore.Store, objects map[string]int64, workers, bufferSize int,
	use func(r io.Reader, size int64, buffer []byte) error) error {
	buffers := make(chan []byte, workers)
	for range workers {
		buffers <- make([]byte, bufferSize)
	}
	var gets errgroup.Group
	for key, size := range objects {
		for off := int64(0); off < size; off += coldChunk {
			buffer := <-buffers
			n := min(coldChunk, size-off)
			gets.Go(func() error {
				defer func() { buffers <- buffer }()
				r, err := store.GetRange(ctx, key, off, n)
				if err != nil {
					return err
				}
				return joined(use(r, n, buffer), r.Close())
			})
		}
	}
	return gets.Wait()
}

// writeCatStore writes a partition whose segments have 64 MiB, in records of 1 KiB and batches of
// 256 KiB.
func writeCatStore(ctx context.Context, root string, segments int) error {
	bucket := catalogtest.New(panicking{})
	replica := bucket.Replica("broker", 1, 0)
	l := replica.Log(catTopic + "-0")
	var start uint64
	for range segments {
		content, _, next := segmenttest.Kafka(start, 256, 256, 1024)
		l.Store(start, next-1, content, nil)
		start = next
	}
	replica.PutManifests()
	return writeBucket(ctx, root, bucket)
}

// catSite is a broker on a mount, and a reader of its store behind a link.
type catSite struct {
	broker *rig.Rig
	store  rig.Store
	reader storeReader
	link   *proxy.Link
}

// withCatSite starts a site, whose mount evicts nothing and has further settings, for one comparison.
func (b bench) withCatSite(ctx context.Context, settings string, measure func(catSite) ([]row, error)) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	site := catSite{store: server.at(link.Endpoint), link: link}
	site.broker, err = brokerRig(ctx, b.install, filepath.Join(b.root, "cat"), b.binary, site.store, "",
		"default_local_retention_age = \"30 d\"\n[housekeeping]\nmanifest_upload_interval = \"1 s\"\n"+settings)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, site.broker.Close()) }()
	site.reader, err = b.storeReader(site.store)
	if err != nil {
		return nil, err
	}
	return measure(site)
}

// catJSONRows compares `tierfs cat` with Kafka's console consumer on local data. The times are
// those of whole commands, whose output goes to /dev/null.
func catJSONRows(ctx context.Context, b bench) ([]row, error) {
	return b.withCatSite(ctx, "", func(site catSite) ([]row, error) { return site.jsonRows(ctx, b) })
}

func (site catSite) jsonRows(ctx context.Context, b bench) ([]row, error) {
	r, reader := site.broker, site.reader
	records, err := uploadedTopic(ctx, r, reader, b.scaled(catRecords))
	if err != nil {
		return nil, err
	}
	objects, err := site.store.Objects("/"+catTopic+"-0/", ".log")
	if err != nil {
		return nil, err
	}
	site.link.Latency(scanLatency)
	json, err := compare(ctx, b.rounds, fmt.Sprintf("`cat` as JSON, store at %v", scanLatency), "MiB/s", "above 1",
		readingSide("tierfs", objects, func(ctx context.Context) error { return runSilently(reader.cat(ctx, catTopic)) }),
		readingSide("`kafka-console-consumer.sh` on local data", objects, func(ctx context.Context) error {
			return runSilently(b.install.MeasuredTool(ctx, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", r.Bootstrap(),
				"--topic", catTopic, "--partition", "0", "--offset", "earliest", "--max-messages", fmt.Sprint(records)))
		}))
	return []row{json}, err
}

// uploadedTopic produces records with 1 KiB of text, and waits until the sealed segments are in the
// store. It returns the number of records in them.
func uploadedTopic(ctx context.Context, r *rig.Rig, reader storeReader, records int) (sealed int64, err error) {
	if _, err := r.Do(ctx, "create", "topic="+catTopic, "min=1024", "max=1024", "payload=text"); err != nil {
		return 0, err
	}
	if _, err := r.Do(ctx, "produce", "topic="+catTopic, fmt.Sprint("records=", records), "batch=262144"); err != nil {
		return 0, err
	}
	logs, err := filepath.Glob(filepath.Join(r.View(), catTopic+"-0", "*.log"))
	if err != nil {
		return 0, err
	}
	if sealed, err = strconv.ParseInt(strings.TrimSuffix(filepath.Base(logs[len(logs)-1]), ".log"), 10, 64); err != nil {
		return 0, err
	}
	complete := regexp.MustCompile(fmt.Sprintf(`ends before offset %d\b`, sealed))
	return sealed, until(ctx, time.Second, func() (bool, error) {
		out, _ := reader.cat(ctx, "--count", "1", catTopic).CombinedOutput() // it fails until there is a manifest
		return complete.Match(out), nil
	})
}

// readRate returns the MiB/s of having read objects since a time. objects maps keys to sizes.
func readRate(objects map[string]int64, began time.Time) float64 {
	var size int64
	for _, n := range objects {
		size += n
	}
	return float64(size) / (1 << 20) / time.Since(began).Seconds()
}

func readingSide(name string, objects map[string]int64, read func(context.Context) error) side {
	return side{name: name, run: func(ctx context.Context) (float64, error) {
		began := time.Now()
		err := read(ctx)
		return readRate(objects, began), err
	}}
}

// runSilently runs a command whose output goes to /dev/null.
func runSilently(cmd *exec.Cmd) error {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd.Path, err, &stderr)
	}
	return nil
}

// firstLine runs a command, and returns the time until it has printed something.
func firstLine(cmd *exec.Cmd) (time.Duration, error) {
	var out firstWrite
	began := time.Now()
	cmd.Stdout = &out
	if err := runSilently(cmd); err != nil || out.at.IsZero() {
		return 0, joined(err, fmt.Errorf("%v: %w", cmd.Args, io.ErrUnexpectedEOF))
	}
	return out.at.Sub(began), nil
}

type firstWrite struct{ at time.Time }

func (w *firstWrite) Write(p []byte) (int, error) {
	if w.at.IsZero() {
		w.at = time.Now()
	}
	return len(p), nil
}

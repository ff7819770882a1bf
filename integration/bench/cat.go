package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore"
)

const (
	catTopic   = "events"
	catRecords = 1 << 20 // of 1 KiB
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

// catJSONRows compares `tierfs cat` with Kafka's console consumer on local data. The times are
// those of whole commands, whose output goes to /dev/null.
func catJSONRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	store := server.at(link.Endpoint)
	r, err := brokerRig(ctx, b.install, filepath.Join(b.root, "cat"), b.binary, store, "",
		"default_local_retention_age = \"30 d\"\n[housekeeping]\nmanifest_upload_interval = \"1 s\"\n")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	reader, err := b.storeReader(store)
	if err != nil {
		return nil, err
	}
	records, err := uploadedTopic(ctx, r, reader, b.scaled(catRecords))
	if err != nil {
		return nil, err
	}
	objects, err := store.Objects("/"+catTopic+"-0/", ".log")
	if err != nil {
		return nil, err
	}
	link.Latency(scanLatency)
	json, err := compare(ctx, b.rounds, fmt.Sprintf("`cat` as JSON, store at %v", scanLatency), "MiB/s", "above 1",
		readingSide("tierfs", objects, func(ctx context.Context) error {
			return runSilently(reader.cat(ctx, catTopic))
		}),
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
	activeBase := strings.TrimSuffix(filepath.Base(logs[len(logs)-1]), ".log")
	if sealed, err = strconv.ParseInt(activeBase, 10, 64); err != nil {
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

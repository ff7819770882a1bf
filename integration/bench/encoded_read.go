package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// narrowLink is the bandwidth in MiB/s at which compression is to speed up a scan.
const narrowLink = 100

// encodedVolume is a mounted volume whose segments are all evicted.
type encodedVolume struct {
	*volume
	encoding
	store rig.Store
	paths []string
}

// encodedRun has a volume with the same JSON records for each encoding.
type encodedRun struct {
	b       bench
	server  *s3Server
	link    *proxy.Link
	volumes []*encodedVolume // in the order of encodings
}

// encodedReadRows compares the size and the cold reads of compressed and encrypted objects with
// those of plain objects.
func encodedReadRows(ctx context.Context, b bench) (rows []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	r := &encodedRun{b: b, server: server, link: link}
	defer func() {
		for _, v := range r.volumes {
			err = joined(err, v.unmount())
		}
	}()
	batches := jsonBatches(segmentBytes, jsonBatchSize, nil)
	for _, e := range encodings {
		v, err := r.evicted(ctx, e, scanned, batches)
		if err != nil {
			return nil, err
		}
		r.volumes = append(r.volumes, v)
	}
	for _, step := range []func(context.Context) ([]row, error){r.sizes, r.smallBatches, r.randomReads, r.scans} {
		more, err := step(ctx)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

// evicted returns a new volume with segments of the batches. The caller must unmount it.
func (r *encodedRun) evicted(ctx context.Context, e encoding, segments int, batches [][]byte) (_ *encodedVolume, err error) {
	root, err := os.MkdirTemp(r.b.root, "encoded-")
	if err != nil {
		return nil, err
	}
	v := &encodedVolume{encoding: e}
	v.volume, err = newVolume(root)
	if err != nil {
		return nil, err
	}
	v.paths, err = v.fillWith("cold-0", segments, 1, batches)
	if err != nil {
		return nil, err
	}
	v.store, err = r.b.encodedStore(ctx, r.server, r.link.Endpoint, e)
	if err != nil {
		return nil, err
	}
	if err = v.mountEncoded(ctx, r.b, v.store); err == nil {
		_, err = v.d.Do(ctx, "evict", "--all", v.backingDir)
	}
	if err == nil {
		err = v.storedAs(ctx, e)
	}
	if err != nil {
		return nil, joined(err, v.unmount())
	}
	return v, nil
}

// storedMiB returns the size of the segments' objects.
func (v *encodedVolume) storedMiB() ([]float64, error) {
	objects, err := v.store.Objects("", ".log")
	var total int64
	for _, size := range objects {
		total += size
	}
	return []float64{float64(total) / (1 << 20)}, err
}

// sizes compares the objects with the output of the zstd program for the whole segments.
func (r *encodedRun) sizes(ctx context.Context) (rows []row, err error) {
	plain := r.volumes[len(r.volumes)-1]
	whole, err := exec.CommandContext(ctx, "zstd", append([]string{"-1", "-c"}, plain.paths...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	segments, err := plain.storedMiB()
	if err != nil {
		return nil, err
	}
	const what = "size of JSON segments in the store"
	for _, v := range r.volumes {
		if !v.compressed || v.encrypted {
			continue
		}
		stored, err := v.storedMiB()
		if err != nil {
			return nil, err
		}
		rows = append(rows, row{what: what, unit: "MiB", left: v.name, right: plain.name, lefts: stored, rights: segments},
			row{what: what, unit: "MiB", goal: "at most 1.15", left: v.name, right: "`zstd -1`",
				lefts: stored, rights: []float64{float64(len(whole)) / (1 << 20)}})
	}
	return rows, nil
}

// smallBatches measures what compression saves on batches that the producer has compressed.
func (r *encodedRun) smallBatches(ctx context.Context) ([]row, error) {
	const mib = 16
	lz4, err := kgo.DefaultCompressor(kgo.Lz4Compression())
	if err != nil {
		return nil, err
	}
	v, err := r.evicted(ctx, encoding{name: "compressed", compressed: true}, 1, jsonBatches(mib<<20, 1<<10, lz4))
	if err != nil {
		return nil, err
	}
	stored, err := v.storedMiB()
	return []row{{what: "size of lz4 batches of 1 KiB of JSON in the store", unit: "MiB", left: v.name, right: "plain", lefts: stored, rights: []float64{mib}}},
		joined(err, v.unmount())
}

// remount starts a daemon that has nothing in memory, and empties the caches.
func (v *encodedVolume) remount(ctx context.Context, b bench) error {
	if err := v.unmount(); err != nil {
		return err
	}
	if err := v.mountEncoded(ctx, b, v.store); err != nil {
		return err
	}
	return dropCaches(ctx, v.d)
}

// randomReads measures the first read of each segment after a mount, and then later reads.
func (r *encodedRun) randomReads(ctx context.Context) (rows []row, err error) {
	r.link.Latency(scanLatency)
	phases := []struct {
		what     string
		chunks   []int
		ms, gets [][]float64 // by volume
	}{{what: "first cold read of a segment", chunks: []int{3}}, {what: "later cold random read", chunks: []int{6, 1}}}
	var runs []func(counted bool) error
	var sides []side
	plain := len(r.volumes) - 1
	for i, v := range append(slices.Clone(r.volumes), r.volumes[plain]) { // the last one is the control
		for p := range phases {
			phases[p].ms = append(phases[p].ms, nil)
			phases[p].gets = append(phases[p].gets, nil)
		}
		sides = append(sides, side{name: v.name})
		runs = append(runs, func(counted bool) error {
			if err := v.remount(ctx, r.b); err != nil {
				return err
			}
			for _, p := range phases {
				ms, gets, err := v.readChunks(ctx, p.chunks)
				if err != nil {
					return err
				}
				if counted {
					p.ms[i], p.gets[i] = append(p.ms[i], ms), append(p.gets[i], gets)
				}
			}
			return nil
		})
	}
	if err := alternate(r.b.rounds, runs...); err != nil {
		return nil, err
	}
	for _, p := range phases {
		what := fmt.Sprintf("%s, 64 KiB, store at %v", p.what, scanLatency)
		againstPlain := func(unit string, values [][]float64) []row {
			control := ratios(values[plain+1], values[plain])
			return comparison{what: what, unit: unit, sides: sides[:plain+1], values: values, control: control}.againstLast()
		}
		rows = append(rows, withGoal("1 GET", againstPlain("GETs", p.gets))...)
		rows = append(rows, withGoal("at most 1.1", againstPlain("ms", p.ms))...)
	}
	return rows, nil
}

func withGoal(goal string, rows []row) []row {
	for i := range rows {
		rows[i].goal = goal
	}
	return rows
}

// readChunks reads once in the given chunks of each segment. It returns the median time in
// milliseconds, and the GETs per read.
func (v *encodedVolume) readChunks(ctx context.Context, chunks []int) (ms, gets float64, err error) {
	before, err := v.d.Metric(ctx, "tierfs_store_requests_total", "op", "get")
	if err != nil {
		return 0, 0, err
	}
	reads := len(chunks) * len(v.paths)
	ms, err = timed(reads, func(n int) error {
		return readBlock(v.paths[n%len(v.paths)], inChunk(chunks[n/len(v.paths)]))
	})
	if err = joined(err, quiet(ctx, v.d)); err != nil {
		return 0, 0, err
	}
	after, err := v.d.Metric(ctx, "tierfs_store_requests_total", "op", "get")
	return ms, (after - before) / float64(reads), err
}

// scans measures reads of all segments, first without a bandwidth limit.
func (r *encodedRun) scans(ctx context.Context) ([]row, error) {
	what := fmt.Sprintf("cold scan of %d segments of JSON, store at %v", scanned, scanLatency)
	rows, err := r.scan(ctx, what, func(e encoding) string {
		if e.compressed {
			return ""
		}
		return "0.85"
	}, side{name: "floor (plain, while the cipher processes as many bytes)", run: r.scanDuringCipher})
	if err != nil {
		return nil, err
	}
	r.link.Bandwidth(narrowLink << 20)
	for _, v := range r.volumes { // the limit applies to new connections
		if err := v.remount(ctx, r.b); err != nil {
			return nil, err
		}
	}
	limited, err := r.scan(ctx, fmt.Sprintf("%s and %d MiB/s", what, narrowLink), func(e encoding) string {
		if e.compressed {
			return "2"
		}
		return ""
	})
	return append(rows, limited...), err
}

func (r *encodedRun) scan(ctx context.Context, what string, goal func(encoding) string, sides ...side) ([]row, error) {
	for _, v := range r.volumes {
		sides = append(sides, side{name: v.name, goal: goal(v.encoding), run: func(ctx context.Context) (float64, error) {
			if err := dropCaches(ctx, v.d); err != nil {
				return 0, err
			}
			return readAll(v.paths)
		}})
	}
	return compareAll(ctx, r.b.rounds, what, "MiB/s", sides...)
}

// scanDuringCipher scans the plain volume while this process runs age's cipher over as many bytes.
// No scan of encrypted objects can be faster on the same cores.
func (r *encodedRun) scanDuringCipher(ctx context.Context) (float64, error) {
	plain := r.volumes[len(r.volumes)-1]
	if err := dropCaches(ctx, plain.d); err != nil {
		return 0, err
	}
	sealed := make(chan error)
	go func() {
		_, err := sealTime(scanned * segmentBytes)
		sealed <- err
	}()
	rate, err := readAll(plain.paths)
	return rate, joined(err, <-sealed)
}

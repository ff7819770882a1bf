//go:build system

package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	loadPartitions = 3
	loadBatches    = 5 // of a segment
	loadKept       = 4 // segments
	mostDeaths     = 2 // maximum daemon deaths per kill
	// pause separates a broker's operations, to leave CPU time for the daemon.
	pause = 20 * time.Millisecond
)

// load simulates a broker that works on its own partitions until the mount dies.
type load struct {
	v     *volume
	quiet bool // perform only operations that reach no durable step
	stop  context.CancelFunc
	wait  sync.WaitGroup

	done   [loadPartitions]atomic.Int64 // batches that each broker has written
	mu     sync.Mutex
	failed []error
}

// startLoad resumes the load. If quiet is set, the load reaches no durable step.
func (v *volume) startLoad(quiet bool) {
	ctx, cancel := context.WithCancel(v.ctx)
	l := &load{v: v, quiet: quiet, stop: cancel}
	v.load = l
	rolled := make(chan struct{}, 1)
	for i := range loadPartitions {
		p := &partition{v: v, topic: "load", dir: fmt.Sprintf("load-%d", i), random: rand.New(rand.NewPCG(v.random.Uint64(), 0))}
		l.wait.Go(func() { l.ended(l.broker(ctx, p, &l.done[i], rolled)) })
	}
	l.wait.Go(func() { l.ended(l.evictor(ctx, rolled)) })
}

// stopLoad stops the load and returns the errors that the mount's death does not explain.
func (v *volume) stopLoad() []error {
	if v.load == nil {
		return nil
	}
	l := v.load
	v.load = nil
	l.stop()
	l.wait.Wait()
	return l.failed
}

func (l *load) ended(err error) {
	if err != nil && !l.v.explainedByDeath(err) {
		l.mu.Lock()
		l.failed = append(l.failed, err)
		l.mu.Unlock()
	}
}

// broker appends, flushes, rolls, reads back, truncates the log and deletes the oldest segment.
func (l *load) broker(ctx context.Context, p *partition, done *atomic.Int64, rolled chan<- struct{}) error {
	if err := l.loadPartition(p); err != nil {
		return err
	}
	if l.quiet {
		return l.rest(ctx, p, done)
	}
	for turn := 0; ctx.Err() == nil; turn++ {
		if err := l.roll(p, done); err != nil {
			return err
		}
		if err := l.old(p); err != nil {
			return err
		}
		if turn%2 == 1 {
			select {
			case rolled <- struct{}{}:
			default:
			}
		}
		l.behind(ctx, p)
		time.Sleep(pause)
	}
	return nil
}

// loadPartition loads the partition as a restarted broker does.
func (l *load) loadPartition(p *partition) error {
	if _, there := l.v.ledger.of(p.dir + "/"); !there {
		if err := l.v.mkdir(p.dir); err != nil {
			return err
		}
	}
	p.baseOffsets = l.v.baseOffsetsIn(p.dir)
	return nil
}

// baseOffsetsIn returns the sorted base offsets of the segments that the ledger has in a directory.
func (v *volume) baseOffsetsIn(dir string) (all []uint64) {
	for _, path := range v.ledger.withPrefix(dir + "/") {
		if start, suffix, ok := segment.ParseBaseOffset(path[len(dir)+1:]); ok && suffix == ".log" {
			all = append(all, start)
		}
	}
	slices.Sort(all)
	return all
}

// checkpointLoad writes the checkpoints as a restarted broker does. The mount may have died between
// a roll and its checkpoint, and the sealed segment would then never be uploaded.
func (v *volume) checkpointLoad() error {
	var dirs []string
	for i := range loadPartitions {
		dirs = append(dirs, fmt.Sprintf("load-%d", i))
	}
	for i := range v.made.Load() { // these partitions are filled while a kill is armed
		dirs = append(dirs, fmt.Sprintf("%s%d-0", none.prefix(), i+1))
	}

	for _, dir := range dirs {
		baseOffsets := v.baseOffsetsIn(dir)
		if len(baseOffsets) == 0 {
			continue
		}
		if err := v.flushedTo(dir, slices.Max(baseOffsets)); err != nil {
			return err
		}
	}
	return nil
}

// roll fills the active segment and starts the next one. After a crash, it first truncates the
// active segment to whole batches.
func (l *load) roll(p *partition, done *atomic.Int64) error {
	if len(p.baseOffsets) == 0 {
		p.baseOffsets = []uint64{0}
	}
	i := len(p.baseOffsets) - 1
	log, index, next, ends := content(p.baseOffsets[i], loadBatches)
	f, have, err := l.active(p.log(i), ends)
	if err != nil {
		return err
	}
	defer f.Close()
	for _, end := range ends {
		if end <= have {
			continue
		}
		if err := l.v.add(f, p.log(i), log[have:end]); err != nil {
			return err
		}
		done.Add(1)
		have = end
		if p.random.IntN(2) == 0 {
			if err := f.Sync(); err != nil {
				return err
			}
		}
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := l.completeIndex(p.index(i), index); err != nil {
		return err
	}
	p.baseOffsets = append(p.baseOffsets, next)
	begun, err := l.v.create(p.log(i + 1))
	if err != nil {
		return err
	}
	begun.Close()
	if err := l.v.flushedTo(p.dir, next); err != nil {
		return err
	}
	if len(p.baseOffsets) > loadKept {
		oldest := p.baseOffsets[0]
		p.baseOffsets = p.baseOffsets[1:]
		return p.deleteSegment(oldest)
	}
	return nil
}

// completeIndex writes an index, unless the segment has it from before a truncation of the log.
func (l *load) completeIndex(path string, index []byte) error {
	have, left := l.v.ledger.of(path)
	if bytes.Equal(have, index) {
		return nil
	}
	if left {
		if err := l.v.unlink(path); err != nil {
			return err
		}
	}
	return l.v.put(path, index)
}

// active opens the active segment and truncates it to whole batches.
func (l *load) active(path string, ends []int) (f *os.File, have int, err error) {
	b, there := l.v.ledger.of(path)
	if !there {
		f, err = l.v.create(path)
		return f, 0, err
	}
	for _, end := range ends {
		if end <= len(b) {
			have = end
		}
	}
	if have < len(b) {
		if err := l.v.truncate(path, have); err != nil {
			return nil, 0, err
		}
	}
	f, err = os.OpenFile(l.v.at(path), os.O_RDWR|os.O_APPEND, 0)
	return f, have, err
}

// old reads a sealed segment back. Now and then it first acts like a follower after an election: it
// deletes the later segments, and writes the new leader's epoch into this one.
func (l *load) old(p *partition) error {
	i := p.random.IntN(len(p.baseOffsets))
	if i == len(p.baseOffsets)-1 {
		return nil
	}
	if p.random.IntN(4) == 0 {
		if err := p.deleteAfter(i); err != nil {
			return err
		}
		p.baseOffsets = p.baseOffsets[:i+1]
		if err := l.v.touch(p.log(i), byte(p.random.IntN(256))); err != nil {
			return err
		}
	}
	return l.v.same(p.log(i))
}

// idle performs operations that reach no durable step: it writes a small file and reads.
func (l *load) idle(p *partition, f *os.File, path string) error {
	if b, _ := l.v.ledger.of(path); len(b) > 1<<16 {
		if err := l.v.truncate(path, 0); err != nil {
			return err
		}
	}
	if err := l.v.add(f, path, fmt.Appendf(nil, "%d\n", p.random.IntN(100))); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	for i := range max(len(p.baseOffsets)-1, 0) {
		if err := l.v.same(p.log(i)); err != nil {
			return err
		}
	}
	return nil
}

// rest calls idle until the mount dies.
func (l *load) rest(ctx context.Context, p *partition, done *atomic.Int64) error {
	path := p.dir + "/leader-epoch-checkpoint"
	f, err := os.OpenFile(l.v.at(path), os.O_RDWR|os.O_APPEND, 0)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = l.v.create(path)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	for ctx.Err() == nil {
		if err := l.idle(p, f, path); err != nil {
			return err
		}
		done.Add(1)
		time.Sleep(pause)
	}
	return nil
}

// behind waits until all but the last two segments have been uploaded: a broker that outruns its
// uploads would only fill the disk.
func (l *load) behind(ctx context.Context, p *partition) {
	for i := range max(len(p.baseOffsets)-2, 0) {
		// This only slows the load down, so a timeout is no failure.
		_ = wait.Until(ctx, func() (bool, error) {
			return !exists(l.v.at(p.log(i))) || l.v.isUploaded(p.log(i)) || l.v.isRemote(p.log(i)), nil
		})
	}
}

// evictor continuously evicts the load's segments.
func (l *load) evictor(ctx context.Context, rolled <-chan struct{}) error {
	for deaths := 0; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-rolled:
		}
		r, err := l.v.daemon.Run(ctx, "evict", "--all", "--topic", "load", l.v.daemon.Mountpoint())
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if r.Code == 0 {
			continue
		}
		failed := fmt.Errorf("tierfs evict ended with %d: %s%s", r.Code, r.Stdout, r.Stderr)
		deaths++
		if deaths > mostDeaths {
			return failed
		}
		select { // The command fails when the daemon dies, which is detected slightly later.
		case <-l.v.death.happened:
			if l.v.verb == crash {
				return nil
			}
		case <-time.After(wait.Timeout()):
			return failed
		}
	}
}

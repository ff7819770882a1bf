package check

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/marker"
)

const (
	// concurrentListings is the number of directories that may wait for the store at once, in
	// addition to the directory that is being read from the disk.
	concurrentListings = 16
	// progressInterval is the minimum time between two calls of Options.Progress.
	progressInterval = 100 * time.Millisecond
)

// Options configure a check.
type Options struct {
	Root  int // descriptor of the backing directory, not of the mount
	Store *bucket.Bucket
	Rules *layout.Broker // nil if the layout is unknown
	Deep  bool           // also read every byte of the sealed segments and the objects
	// Location is the store location in the settings. If it is not nil, it is compared with the
	// recorded location.
	Location *backing.Location
	// MissingKey, if it is not nil, says why encrypted objects cannot be read, now or after a restart
	// of the daemon.
	MissingKey error
	// Misplaced lists broker log directories that are nested in the backing directory, and are
	// therefore not tiered.
	Misplaced []string
	// ListStable calls list, which lists the open directory dir, while no eviction can rename a
	// file in that directory. It is nil if the volume is not mounted.
	ListStable func(dir int, list func() error) error

	// Suspect is called for a local segment that differs from its marker, with its directory and its
	// name. It is nil if the volume is not mounted.
	Suspect func(dir, name string)

	// MaxPerKind limits the number of reported findings of each kind; 0 means no limit.
	// Result.Groups also counts the findings that are not reported.
	MaxPerKind int64
	// Report and Progress are called by one goroutine at a time.
	Report   func(Finding)
	Progress func(Progress)
}

// A Finding is a problem that a check has found.
type Finding struct {
	Path    string // relative to the backing directory
	Problem string // what is wrong
	Remedy  string // what to do
	Kind    Kind   // the class of the problem
}

// Progress counts the markers whose objects have been checked. In a deep check, it also counts the
// local segments that have been read.
type Progress struct {
	Done  int64
	Total int64
}

// Result summarizes a check.
type Result struct {
	Partitions int64
	Markers    int64 // markers that were read
	Objects    int64 // objects that were looked up in the store
	Findings   int64
	Groups     []Group // the findings by kind, in order of first occurrence
}

// checker is the state of one check.
type checker struct {
	Options
	id    backing.Identity // zero if it is missing or damaged, like epoch
	epoch backing.Epoch

	registry map[marker.Incarnation]bucket.Registration // used only by the goroutine that reads directories
	catalogs catalogs
	reading  *semaphore.Weighted // see downloadSlots
	backup   *tail.Location      // nil if the volume has no tails
	removed  []string            // the partitions with a finding of the kind RemovedFiles

	mu           sync.Mutex // guards the fields below; held while Report or Progress is called
	result       Result
	groups       groups
	partitions   map[marker.Incarnation]bool // the incarnations that markers refer to
	progress     Progress
	lastProgress time.Time // when Progress was last called
}

// Run checks a volume. It returns an error if it cannot complete the check; the findings up to that
// point have then been reported. It keeps only the names and markers of a few directories in
// memory.
func Run(ctx context.Context, o Options) (Result, error) {
	if err := refuseUnusable(o.Root); err != nil {
		return Result{}, err
	}

	c := &checker{Options: o, partitions: make(map[marker.Incarnation]bool), reading: semaphore.NewWeighted(downloadSlots)}
	if err := c.checkState(); err != nil {
		return c.result, err
	}
	if err := c.checkOwner(ctx); err != nil {
		return c.result, err
	}

	dirs, err := c.directories(ctx)
	if err == nil {
		err = c.checkDirectories(ctx, dirs)
	}
	if err == nil && c.backup != nil {
		err = c.checkBackup(ctx, *c.backup)
	}
	if err == nil {
		// accounts for files that were deleted meanwhile or not read
		c.advance(int(c.progress.Total - c.progress.Done))
	}
	c.result.Partitions = int64(len(c.partitions))
	c.result.Groups = c.groups.finish(c.result.Objects)
	return c.result, err
}

// checkDirectories checks dirs in a pipeline: it reads the next directories from the disk while the
// store requests for earlier ones are in flight. Findings are reported in the order of dirs.
func (c *checker) checkDirectories(ctx context.Context, dirs []string) error {
	waiting := make(chan *directory, concurrentListings)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(waiting)
		for _, at := range dirs {
			d, err := c.checkLocal(ctx, at)
			if err != nil {
				return err
			}
			select {
			case waiting <- d:
			case <-ctx.Done():
				return ctx.Err()
			}
			g.Go(func() error {
				defer close(d.done)
				if err := c.checkObjects(ctx, d); err != nil {
					return err
				}
				return c.checkStoredLog(ctx, d)
			})
		}
		return nil
	})
	g.Go(func() error {
		for d := range waiting {
			<-d.done
			c.report(d)
		}
		return nil
	})
	return g.Wait()
}

// report passes a directory's findings to Report, and adds its counts to the result.
func (c *checker) report(d *directory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range d.findings {
		c.tellMount(f)
		c.result.Findings++
		if n := c.groups.add(f); c.MaxPerKind == 0 || n <= c.MaxPerKind {
			c.Report(f)
		}
	}
	c.groups.oldest = c.groups.oldest || d.lost == oldestLost
	c.groups.mixed = c.groups.mixed || d.lost == someLost
	for _, r := range d.markerFiles {
		c.partitions[r.Incarnation] = true
	}
	c.result.Markers += d.markersRead
	c.result.Objects += d.objects
}

// advance records that n more markers or segments have been checked.
func (c *checker) advance(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &c.progress
	p.Done += int64(n)
	p.Total = max(p.Total, p.Done) // files may have been added since they were counted
	finished := n > 0 && p.Done == p.Total
	if now := time.Now(); finished || now.Sub(c.lastProgress) >= progressInterval {
		c.lastProgress = now
		c.Progress(*p)
	}
}

// directory is the state of the check of one directory.
type directory struct {
	path        string // relative to the backing directory
	findings    []Finding
	markerFiles []markerFile // the valid markers whose object keys are known
	markersRead int64        // number of markers read
	objects     int64        // number of objects looked up
	lost        lossPattern
	query       *logQuery // nil if the catalog has no log for the directory
	done        chan struct{}
}

// lossPattern describes which objects of a directory are missing from the store.
type lossPattern int

const (
	nothingLost lossPattern = iota // also used if all objects are missing
	oldestLost
	someLost
)

// markerFile is the marker of an uploaded or evicted segment, with its file name and registry
// entry.
type markerFile struct {
	marker.Marker
	name      string              // the file name
	partition bucket.Registration // the registry entry of the marker's incarnation
}

func (d *directory) found(kind Kind, path, problem, remedy string) {
	d.findings = append(d.findings, Finding{Path: path, Problem: problem, Remedy: remedy, Kind: kind})
}

// foundf is like found, but formats the problem with fmt.Sprintf.
func (d *directory) foundf(kind Kind, path, remedy, problem string, args ...any) {
	d.found(kind, path, fmt.Sprintf(problem, args...), remedy)
}

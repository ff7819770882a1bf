package check

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

const (
	// listings is how many directories wait for the store at once, beside the one that is being read from the disk.
	listings = 8
	// progressPause is the time between two calls of Options.Progress.
	progressPause = 100 * time.Millisecond
)

// Options say what to check, and whom to tell.
type Options struct {
	Root  int // descriptor of the source, below any mount
	Store objstore.Store
	Rules layout.Rules // nil while the layout is not known
	Deep  bool         // read every byte, of the sealed segments and of the objects
	// Location is what the settings name. It is compared with the recorded one, unless it is nil.
	Location *source.Location
	// Misplaced are brokers' log directories below the source, of which nothing is tiered.
	Misplaced []string
	// Steady runs list, which lists the directory that is open as dir, while no eviction renames anything there;
	// nil: nothing is served.
	Steady func(dir int, list func() error) error

	// Each is how many findings of one kind are reported at most; 0: all of them. Result.Groups counts the others, too.
	Each int64
	// Report and Progress are called by one goroutine at a time.
	Report   func(Finding)
	Progress func(Progress)
}

// Finding is something that is wrong.
type Finding struct {
	Path    string // below the source
	Problem string // what is wrong
	Remedy  string // what to do
	Kind    Kind   // what findings like this one have in common
}

// Progress counts records of segments whose objects were looked for, and for a deep check also the segments that were read from
// the disk.
type Progress struct {
	Done  int64
	Total int64
}

// Result is the end of a check.
type Result struct {
	Partitions int64
	Records    int64 // records of segments that were read
	Objects    int64 // objects that were looked for in the store
	Findings   int64
	Groups     []Group // the findings by their kinds, in the order in which the kinds were found
}

// checker is one check.
type checker struct {
	Options
	registry map[marker.Incarnation]source.Registration // used by one goroutine: the one that reads directories
	catalogs catalogs

	mu         sync.Mutex // guards what follows, and is held while Report or Progress is called
	result     Result
	groups     groups
	partitions map[marker.Incarnation]bool // those that a record names
	progress   Progress
	shown      time.Time // when Progress was called last
}

// Run does the whole check. It fails if it could not come to its end; what was found until then has been reported. It keeps no more
// in memory than the names and records of a few directories.
func Run(ctx context.Context, o Options) (Result, error) {
	c := &checker{Options: o, partitions: make(map[marker.Incarnation]bool)}
	if err := c.state(); err != nil {
		return c.result, err
	}
	dirs, err := c.directories(ctx)
	if err == nil {
		err = c.check(ctx, dirs)
	}
	if err == nil {
		c.advance(int(c.progress.Total - c.progress.Done)) // files that went away meanwhile, and those that nothing was read of
	}
	c.result.Partitions = int64(len(c.partitions))
	c.result.Groups = c.groups.finish(c.result.Objects)
	return c.result, err
}

// check looks into one directory after the other. While the store is asked about some of them, the next ones are read. What was
// found is reported in the order of the directories.
func (c *checker) check(ctx context.Context, dirs []string) error {
	waiting := make(chan *directory, listings)
	if c.Deep { // then the bytes of one directory's objects are read at a time
		waiting = make(chan *directory)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(waiting)
		for _, at := range dirs {
			d, err := c.local(ctx, at)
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
				if err := c.objects(ctx, d); err != nil {
					return err
				}
				return c.history(ctx, d)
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

// report tells what was found in a directory.
func (c *checker) report(d *directory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range d.findings {
		c.result.Findings++
		if n := c.groups.add(f); c.Each == 0 || n <= c.Each {
			c.Report(f)
		}
	}
	c.groups.oldest, c.groups.mixed = c.groups.oldest || d.lost == oldestLost, c.groups.mixed || d.lost == someLost
	for _, r := range d.records {
		c.partitions[r.Incarnation] = true
	}
	c.result.Records += d.markers
	c.result.Objects += d.objects
}

// advance counts n records or segments that are done.
func (c *checker) advance(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &c.progress
	p.Done += int64(n)
	p.Total = max(p.Total, p.Done) // some may be new
	if now := time.Now(); n > 0 && p.Done == p.Total || now.Sub(c.shown) >= progressPause {
		c.shown = now
		c.Progress(*p)
	}
}

// directory is what a check knows of one directory.
type directory struct {
	path     string // below the source
	findings []Finding
	records  []record // the valid ones whose objects can be named
	markers  int64    // all that were read
	objects  int64    // those that were looked for
	lost     lost
	history  *historyQuery // nil: the catalog has no log of it
	done     chan struct{}
}

// lost says which objects of a directory are not in the store.
type lost int

const (
	nothingLost lost = iota // or all
	oldestLost
	someLost
)

// record is one beside or in place of a segment.
type record struct {
	marker.Record
	name      string              // of its file
	partition source.Registration // of its incarnation
}

func (d *directory) found(kind Kind, path, problem, remedy string) {
	d.findings = append(d.findings, Finding{Path: path, Problem: problem, Remedy: remedy, Kind: kind})
}

// foundf is found with a problem that has to be put together.
func (d *directory) foundf(kind Kind, path, remedy, problem string, args ...any) {
	d.found(kind, path, fmt.Sprintf(problem, args...), remedy)
}

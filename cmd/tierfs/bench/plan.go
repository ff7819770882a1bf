package bench

import (
	"crypto/rand"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/config"
)

// Limits of the options.
const (
	maxSize    = 256 << 30 // fio limits the length of the list of files
	maxDepth   = 256       // well below the number of reads that may wait for the store
	minRuntime = 10 * time.Millisecond
)

// The scratch directory is scratchName with a random suffix. mountName is the mount point in it.
const scratchName, mountName = "tierfs-bench-", "mount"

// IsScratchMount reports whether a mount point is that of a benchmark's scratch volume.
func IsScratchMount(point string) bool {
	return filepath.Base(point) == mountName && strings.HasPrefix(filepath.Base(filepath.Dir(point)), scratchName)
}

// Plan says what a run will do. Making a plan changes nothing.
type Plan struct {
	Store         string   `json:"store"` // URL of the scratch prefix
	Dir           string   `json:"dir"`   // the scratch directory
	Disk          string   `json:"disk"`  // its device and file system type
	DiskBytes     int64    `json:"disk_bytes"`
	UploadBytes   int64    `json:"upload_bytes"`
	IngestBytes   int64    `json:"ingest_bytes"`   // at most; uploaded in addition, to measure the ingest
	DownloadBytes int64    `json:"download_bytes"` // at most, without read-back verification
	Fio           string   `json:"fio"`            // version
	Tuning        []string `json:"tuning"`         // the user's settings that apply, except the store's
	Warnings      []string `json:"warnings"`

	options  Options
	settings *config.Config // of the scratch volume
	data     dataset
	jobs     []job
}

// NewPlan validates the options and checks that this machine can run the benchmark. describe
// returns the URL of the store in a configuration.
func NewPlan(o Options, describe func(*config.Config) string) (*Plan, error) {
	parent, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, err
	}
	name := scratchName + strings.ToLower(rand.Text()[:12])
	p := &Plan{Dir: filepath.Join(parent, name), options: o, Warnings: []string{}}
	p.data = newDataset(o.Size, int64(o.Settings.Cache.ChunkSize))
	if err := p.validate(); err != nil {
		return nil, err
	}
	p.Tuning, err = tuning(o.Settings)
	if err != nil {
		return nil, err
	}
	p.settings = scratchSettings(o.Settings, p.Dir, p.data.size())
	p.Store, p.UploadBytes, p.DiskBytes = describe(p.settings), p.data.size(), 2*p.data.size()
	p.IngestBytes = int64(1+p.settings.Upload.Concurrency) * putsPerConnection * p.putSize()
	p.jobs = jobsFor(o.Depths)
	for _, j := range p.jobs {
		p.DownloadBytes += 2 * j.download(p.data) // cold and raw
	}
	return p, p.preflight()
}

func (p *Plan) validate() error {
	o := p.options
	switch {
	case len(o.Depths) == 0 || slices.Min(o.Depths) < 1 || slices.Max(o.Depths) > maxDepth:
		return fmt.Errorf("%w: --iodepth must list queue depths from 1 to %d", ErrOptions, maxDepth)
	case o.Runtime < minRuntime:
		return fmt.Errorf("%w: --runtime must be at least %v", ErrOptions, minRuntime)
	case o.Size > maxSize:
		return fmt.Errorf("%w: --size must be at most %s", ErrOptions, bytesText(maxSize))
	case p.data.coldReads() < slices.Max(o.Depths):
		depth := slices.Max(o.Depths)
		need := int64((depth+minSegments-1)/minSegments*minSegments) * p.data.stride
		return fmt.Errorf("%w: --size must be at least %s for a queue depth of %d; raise it, or lower --iodepth",
			ErrOptions, bytesText(need), depth)
	}
	return nil
}

// applies reports whether the user's value of a setting applies to the scratch volume.
func applies(key string) bool {
	switch key {
	case "store.volume", "store.take_ownership", "store.share", "store.share_prefix", "store.compression", "fetch.deny",
		"cache.path", "cache.size", "cache.size_percent", "cache.max_objects":
		return false
	}
	table, _, _ := strings.Cut(key, ".")
	tables := []string{"store", "upload", "fetch", "cache", "encryption"}
	return key == "mount.read_ahead" || slices.Contains(tables, table)
}

// tuning lists the changed settings that apply. It rejects a flag that would have no effect.
func tuning(c *config.Config) ([]string, error) {
	list := []string{}
	for _, l := range c.Lines() {
		switch {
		case l.Origin.Source == config.FromFlag && !applies(l.Path):
			return nil, fmt.Errorf("%w: %s does not apply to the scratch volume; remove the flag", ErrOptions, l.Origin.Where)
		case l.Origin.Source != config.FromDefault && applies(l.Path) && !strings.HasPrefix(l.Path, "store."):
			list = append(list, l.Path+" = "+l.Value)
		}
	}
	return list, nil
}

// scratchSettings returns the defaults, with the settings of the user for which applies is true.
func scratchSettings(user *config.Config, dir string, size int64) *config.Config {
	c, defaults := config.Default(), config.Default()
	name := "_" + filepath.Base(dir) // not a valid volume name, so the user's mounts skip it in listings
	c.Mount.Source = filepath.Join(dir, "data")
	c.Mount.Mountpoint = filepath.Join(dir, mountName)
	c.Mount.Layout = "kafka"
	c.Mount.ReadAhead = user.Mount.ReadAhead
	c.Store = user.Store
	c.Upload = user.Upload
	c.Fetch = user.Fetch
	c.Cache = user.Cache
	c.Store.Volume = ""
	c.Store.TakeOwnership = false
	c.Store.Share = "off"
	c.Store.SharePrefix = ""
	// The raw GETs read the objects at the offsets of the segments.
	c.Store.Compression = defaults.Store.Compression
	if c.Store.Backend == "fs" { // a store of its own, because a mount marks the store's directory
		c.Store.FS.Path = filepath.Join(c.Store.FS.Path, name)
		c.Store.Prefix = defaults.Store.Prefix
	} else { // below the user's prefix, to which the credentials may be limited
		c.Store.Prefix = path.Join(c.Store.Prefix, name)
	}
	c.Fetch.Deny = nil
	c.Encryption = user.Encryption
	c.Cache.Path = filepath.Join(dir, "cache")
	c.Cache.MaxObjects = defaults.Cache.MaxObjects
	c.Cache.Size = max(defaults.Cache.Size, config.Bytes(2*size))
	c.Cache.SizePercent = 100
	c.Retention.Topic = []config.Topic{{
		Name: localTopic, LocalRetentionAge: config.Unlimited, LocalRetentionSize: config.UnlimitedBytes,
	}}
	c.Housekeeping.Interval = config.Duration(24 * time.Hour)
	return c
}

func bytesText(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// Package serve runs `tierfs serve`: it opens the store with the settings, and connects the
// packages follow and kafkaapi to a socket. It needs no root, no FUSE and no broker.
package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/segread"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/readonly"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/linux/cgroup"
	"github.com/tierfs/tierfs/internal/logging"
	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/groups"
	"github.com/tierfs/tierfs/internal/serve/kafkaapi"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

// maxMemory is the size of the caches of pieces and indexes, and also that of all requests and
// responses, in bytes. Under a memory limit each gets at most an eighth of it. The garbage
// collector doubles both, and the chunk cache adds up to 512 MiB.
const maxMemory = 128 << 20

// defaultChunkSize is half of a mount's. A backfill scans many partitions at a time, and each scan needs
// three chunks in memory to bypass the disk.
const defaultChunkSize = 4 << 20

// Options are the flags of the command.
type Options struct {
	// Follow selects the topics. [Serve] sets its catalog, its views and its log.
	Follow   follow.Options
	Endpoint Endpoint
	// StateDir has the offsets of the groups. If it is empty, each cluster gets a directory below the
	// user's state directory.
	StateDir string
	// Admin is the address for metrics and health checks, or empty.
	Admin string
	// Ready is called when the server accepts connections.
	Ready func(Status)
}

// Status describes a server that has started.
type Status struct {
	Location string // of the store
	Address  string // on which it listens
	Topics   int
}

// replica has the parts of a running server.
type replica struct {
	Options
	config   *config.Config
	log      *slog.Logger
	limits   *cgroup.Watcher
	memory   int64
	listener net.Listener
	peers    kafkaapi.Peers
	metrics  *Metrics
	location string
}

// Serve serves the store of the settings until ctx ends.
func Serve(ctx context.Context, c *config.Config, o Options, stderr io.Writer) (err error) {
	level := new(slog.LevelVar)
	logging.SetLevel(level, c)
	r := &replica{Options: o, config: c, log: logging.New(stderr, level)}
	r.limitMemory()

	// A port that is in use fails the command before the store is read, which may take a while.
	r.listener, r.peers, err = o.Endpoint.open()
	if err != nil {
		return err
	}
	defer r.listener.Close()

	metrics, stopAdmin, err := startAdmin(o.Admin, r.log)
	if err != nil {
		return err
	}
	defer stopAdmin()
	r.metrics = metrics

	return storeconn.With(ctx, c, storeconn.ReadOnly, func(s *bucket.Bucket, location string) error {
		r.location = location
		return r.serveStore(ctx, s)
	})
}

// limitMemory divides the cgroup's memory limit, if there is one.
func (r *replica) limitMemory() {
	var err error
	r.limits, err = cgroup.NewWatcher()
	if err != nil {
		r.log.Warn("cannot read the memory limit of this process", "err", err)
	}

	r.memory = maxMemory
	limit := r.limits.Limit().Bytes
	if limit > 0 {
		r.memory = min(maxMemory, limit/8)
	}
	if limit > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit / 3 * 2)
	}
}

func (r *replica) serveStore(ctx context.Context, s *bucket.Bucket) (err error) {
	cache := readonly.Options(r.config)
	cache.Cache.Store, cache.Cache.Log = s, r.log
	if r.config.Origin("cache.chunk_size").Source == config.FromDefault {
		cache.Cache.ChunkSize = defaultChunkSize
	}
	settings.LimitCacheMemory(&cache.Cache, s.ReadAhead(), r.config, r.limits, r.log)
	chunks, removeCache, err := segread.OpenCache(cache.CacheParent, cache.Cache)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, removeCache()) }()

	views, err := logview.NewShared(remote.Cache{Chunks: chunks, Store: s}, r.memory, r.log)
	if err != nil {
		return err
	}
	defer views.Close()

	o := r.Follow
	o.Catalog = catalog.Options{Store: s, Prefix: r.config.Store.Prefix, SharePrefix: settings.SharePrefix(r.config)}
	o.Views, o.Log = views, r.log
	bucket, err := follow.Open(ctx, o)
	if errors.Is(err, catalog.ErrNoVolumes) {
		return catalog.NoVolumesError(r.location, r.config.Store.Prefix)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", r.location, err)
	}
	defer bucket.Close()

	return r.serveBucket(ctx, bucket)
}

func (r *replica) serveBucket(ctx context.Context, bucket *follow.Bucket) error {
	o := kafkaapi.Options{Bucket: bucket, Peers: r.peers, Users: r.Endpoint.users, Memory: r.memory, Served: r.metrics.addServed, Log: r.log}
	o.Admit = r.Endpoint.flags.admit
	if r.peers.Coordinates() {
		groups, err := r.openGroups(bucket.Cluster())
		if err != nil {
			return fmt.Errorf("cannot keep the offsets of groups: %w; fix that, or start all groups without offsets in another --state-dir", err)
		}
		defer groups.Offsets.Close()
		defer groups.Members.Close()
		o.Groups = groups
	}
	server := kafkaapi.New(o)

	files := &credentials{Endpoint: r.Endpoint, log: r.log, topics: bucket.TopicNames, setUsers: server.SetUsers}
	files.checkCertificate()
	files.checkUsers(o.Users)

	var reloading sync.WaitGroup
	defer reloading.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	reloading.Go(func() { files.run(ctx) })

	r.metrics.running.Store(&running{bucket, server.Server})
	r.Ready(Status{Location: r.location, Address: r.listener.Addr().String(), Topics: len(bucket.TopicNames())})
	server.Serve(ctx, r.listener)
	return nil
}

func (r *replica) openGroups(cluster string) (*kafkaapi.Groups, error) {
	dir := r.StateDir
	if dir == "" {
		parent, err := userStateDir()
		if err != nil {
			return nil, err
		}
		dir = filepath.Join(parent, "tierfs", "serve-"+url.PathEscape(cluster))
	}

	offsets, err := groups.OpenOffsets(dir)
	if err != nil {
		return nil, err
	}
	return &kafkaapi.Groups{Members: groups.New(groups.InitialDelay), Offsets: offsets}, nil
}

// userStateDir follows the XDG Base Directory Specification.
func userStateDir() (string, error) {
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return dir, nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state"), err
}

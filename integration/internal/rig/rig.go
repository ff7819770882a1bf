// Package rig assembles the setup that the tests, the demo and the benchmarks share: a directory, a
// store, a tierfs mount, a broker and a client.
//
// Close leaves no process and no mount behind, whatever the state of the rig. The caller owns the
// directory.
package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Options describe a rig.
type Options struct {
	Install            kafkaserver.Install
	Clients            *kafkaserver.Pool // provides the client and the broker's JVM; if nil, the rig starts its own
	Root               string            // an empty directory of its own
	Binary             string            // path of tierfs; if empty, the broker runs on the plain directory
	Store              Store
	Mount              string            // lines of [mount]
	Settings           string            // further TOML tables
	SeparateMountpoint bool              // use a separate mount point instead of covering the backing directory
	Broker             map[string]string // server properties
	Controller         map[string]string // server properties of a cluster's controller
	TLS                bool              // the broker has a second listener, with TLS
	Measured           bool              // use JVMs with production flags
	Heap               string            // of the broker
	ClientHeap         string            // with Measured; kafkaserver.LargeHeap if empty
	// Connect sets kafka.bootstrap_servers of the daemon to the rig's broker.
	Connect bool
	// ClusterID is the id with which the broker is formatted; see [kafkaserver.Config].
	ClusterID string
	// FirstNode is the node id of the broker, or of a cluster's first broker; 1 if zero.
	FirstNode int
	// BackingDirs has the data directories of a cluster's brokers that are not in Root, by node id.
	BackingDirs map[int]string
}

// member describes a rig's membership in a cluster. The zero value is a single-broker cluster.
type member struct {
	node       int
	controller *kafkaserver.Broker
	client     *kafkaserver.Driver // of the cluster
}

// Rig is a broker with its data directory, daemon, store and client. Its fields may be used
// directly.
type Rig struct {
	BackingDir string // the data directory
	Daemon     *daemon.Daemon
	Broker     *kafkaserver.Broker
	Client     *kafkaserver.Driver

	backing   *os.File // the backing directory, opened before the mount covers it
	own       bool     // set unless the client belongs to a cluster
	clients   *kafkaserver.Pool
	bootstrap string // for clients
}

// New creates the directories and starts the client. It does not mount anything or start the
// broker.
func New(o Options) (*Rig, error) { return newRig(o, member{}) }

func newRig(o Options, m member) (_ *Rig, err error) {
	data := cmp.Or(o.BackingDirs[m.node], filepath.Join(o.Root, "data"))
	r := &Rig{BackingDir: data, Client: m.client, own: m.client == nil, clients: o.Clients}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	view := r.BackingDir
	if o.SeparateMountpoint {
		view = filepath.Join(o.Root, "view")
	}
	for _, dir := range []string{r.BackingDir, view} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
	}
	r.backing, err = os.Open(r.BackingDir)
	if err != nil {
		return nil, err
	}
	if err := r.addBroker(o, m, view); err != nil {
		return nil, err
	}
	if o.Binary != "" {
		options := daemon.Options{
			Binary: o.Binary, Dir: filepath.Join(o.Root, "tierfs"), BackingDir: r.BackingDir,
			Settings: o.Store.Settings + o.Settings, Mount: o.Mount, Env: o.Store.Env,
		}
		// A single broker has no replicas to share with, and shared objects take 20 minutes to be
		// deleted.
		if m.controller == nil {
			options.Env = append([]string{"TIERFS_STORE_SHARE=off"}, options.Env...)
		}
		if o.Connect {
			options.Env = append([]string{"TIERFS_KAFKA_BOOTSTRAP_SERVERS=" + r.bootstrap}, options.Env...)
		}
		if o.SeparateMountpoint {
			options.Mountpoint = view
		}
		r.Daemon, err = daemon.New(options)
		if err != nil {
			return nil, err
		}
	}
	if r.own {
		r.Client, err = o.client()
	}
	return r, err
}

func (o Options) client() (*kafkaserver.Driver, error) {
	if o.Clients != nil {
		return o.Clients.Get()
	}
	if o.Measured {
		return kafkaserver.StartDriver(o.Install, o.Root, cmp.Or(o.ClientHeap, kafkaserver.LargeHeap))
	}
	return kafkaserver.StartDriver(o.Install, o.Root, "")
}

// release returns a client to its pool, or closes it if there is no pool.
func release(clients *kafkaserver.Pool, client *kafkaserver.Driver) error {
	if clients != nil {
		return clients.Put(client)
	}
	return client.Close()
}

func (r *Rig) addBroker(o Options, m member, view string) (err error) {
	config := kafkaserver.Config{
		Dir: filepath.Join(o.Root, "broker"), DataDir: view, Properties: o.Broker, Measured: o.Measured, Heap: o.Heap, Pool: o.Clients,
		TLS: o.TLS, ClusterID: o.ClusterID, Node: cmp.Or(m.node, o.FirstNode),
	}
	if m.controller != nil {
		config.Role = kafkaserver.Member
		config.Controller = m.controller
	}
	r.Broker, err = kafkaserver.NewBroker(o.Install, config)
	if err == nil {
		r.bootstrap = r.Broker.Bootstrap()
	}
	return err
}

// Close stops everything, the broker first.
func (r *Rig) Close() error {
	var errs []error
	if r.Client != nil && r.own {
		errs = append(errs, release(r.clients, r.Client))
	}
	if r.Broker != nil {
		errs = append(errs, r.Broker.Close())
	}
	if r.Daemon != nil {
		errs = append(errs, r.Daemon.Close())
	}
	if r.backing != nil {
		errs = append(errs, r.backing.Close())
	}
	return errors.Join(errs...)
}

// Kill sends SIGKILL to the mount and to the broker, so that neither can save anything. The dead
// mount remains until Close.
func (r *Rig) Kill() error { return errors.Join(r.Daemon.Kill(), r.Broker.Kill()) }

// Replace closes the rig, deletes its directory root, and returns a new rig that has the same client,
// which still knows the records that it has produced. The rig must not belong to a cluster.
func (r *Rig) Replace(root string, o Options) (*Rig, error) {
	next, err := newRig(o, member{client: r.Client})
	if err != nil {
		return r, err
	}
	r.own, next.own = false, true
	return next, errors.Join(r.Close(), os.RemoveAll(root))
}

// Bootstrap returns the addresses of the broker, or of its cluster's brokers.
func (r *Rig) Bootstrap() string { return r.bootstrap }

// BackingPath returns a path to the backing directory that works even while the mount covers it.
func (r *Rig) BackingPath() string { return fmt.Sprintf("/proc/self/fd/%d/.", r.backing.Fd()) }

// Used returns the disk usage of the backing directory. It includes tierfs' own state, except for
// the reserve, which contains no segments.
func (r *Rig) Used() (int64, error) {
	used, err := daemon.DiskUsage(r.BackingPath())
	if err != nil {
		return 0, err
	}
	reserve, err := daemon.DiskUsage(filepath.Join(r.BackingPath(), ".tierfs", "reserve")) // not there before the first mount
	return used - reserve, err
}

// View returns the directory that the broker uses.
func (r *Rig) View() string {
	if r.Daemon == nil {
		return r.BackingDir
	}
	return r.Daemon.Mountpoint()
}

// Up mounts (if there is a daemon), formats the directory (if it is new) and starts the broker.
func (r *Rig) Up(ctx context.Context) error {
	if r.Daemon != nil {
		if err := r.Daemon.Start(ctx); err != nil {
			return err
		}
	}
	if err := r.Client.Format(ctx, r.Broker); err != nil {
		return err
	}
	return r.Broker.Start(ctx)
}

// Do sends the client a request about this broker, or its cluster.
func (r *Rig) Do(ctx context.Context, verb string, args ...string) (kafkaserver.Reply, error) {
	return r.Client.Do(ctx, verb, r.words(args)...)
}

// Go sends the client a request about this broker, or its cluster, and does not wait.
func (r *Rig) Go(verb string, args ...string) *kafkaserver.Call {
	return r.Client.Go(verb, r.words(args)...)
}

func (r *Rig) words(args []string) []string {
	return append([]string{"bootstrap=" + r.bootstrap}, args...)
}

// Checkpointed waits until the broker's checkpoint files have caught up with its logs. Earlier
// records in sealed segments are then below the recovery point and the high watermark. The broker
// writes the checkpoints twice a second.
func (r *Rig) Checkpointed(ctx context.Context) error { return Checkpointed(ctx, r.View()) }

// Checkpointed is [Rig.Checkpointed] for any log directory that has a partition.
func Checkpointed(ctx context.Context, dir string) error {
	names := []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"}
	errs := make([]error, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() {
			// The first write may have begun already, and the second may have overlapped with a
			// flush.
			for range 3 {
				if err := replaced(ctx, filepath.Join(dir, name)); err != nil {
					errs[i] = fmt.Errorf("wait for %s: %w", name, err)
					return
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// replaced waits until path refers to a different inode.
func replaced(ctx context.Context, path string) error {
	var before, now unix.Stat_t
	if err := unix.Stat(path, &before); err != nil {
		return err
	}
	return wait.Until(ctx, func() (bool, error) {
		err := unix.Stat(path, &now)
		if errors.Is(err, unix.ENOENT) {
			return false, nil
		}
		return now.Ino != before.Ino || now.Mtim != before.Mtim, err
	})
}

// DropPages drops the broker's segments from the page cache, so that the next read reaches tierfs.
func (r *Rig) DropPages() error { return DropPages(r.View()) }

package attachdir

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume"
)

// Options describe a mount.
type Options struct {
	Volume *volume.Volume
	// Store is the volume's store, with the key prefixes of its volumes and of its shared objects.
	Store               *bucket.Bucket
	Prefix, SharePrefix string
	LogDir              string // the mount point
	// Put writes an object of a copied segment to Store, and verifies it. metadata is nil except for
	// the object with the segment's records.
	Put func(ctx context.Context, key string, body objstore.Body, metadata map[string]string) error
	// Concurrency returns upload.concurrency, which also limits the copies. It may be nil.
	Concurrency func() int
	// OpenSource opens the store with the given URL.
	OpenSource func(ctx context.Context, url string) (Source, error)
	Log        *slog.Logger
}

// Source is an open store from which topics are attached.
type Source struct {
	Store *bucket.Bucket
	// Own is set if the store is the mount's own bucket, whose shared objects can be referenced.
	Own bool
	// Close is called when the store is no longer needed. It may be nil.
	Close func() error
}

// Result reports the outcome of a request.
type Result struct {
	Node       int32 // the broker's node id
	Partitions []Outcome
	// Confirmed is set if all requested directories are in place, and the store says so.
	Confirmed bool
}

// Outcome is the result for one directory.
type Outcome struct {
	Name    string
	Existed bool  // an earlier request with the same plan had built it
	Opened  bool  // the broker has opened it
	Err     error // why it was not built or not discarded
}

// Mount builds and confirms the directories of plans on one volume. Its methods may be called in
// parallel, and requests run one at a time.
type Mount struct {
	opt           Options
	requests      semaphore
	confirmations *confirmations
}

// New returns a Mount. It sends no request and starts no goroutine.
func New(o Options) *Mount {
	return &Mount{opt: o, requests: newSemaphore(), confirmations: newConfirmations(o)}
}

// Run keeps the confirmations in the store true until ctx ends. It withdraws the directories that
// are gone, and deletes old confirmations. It sends no request unless a plan was prepared.
func (m *Mount) Run(ctx context.Context) { m.confirmations.run(ctx) }

// Prepare builds the named directories of a plan, and confirms them if all are in place. If names
// is nil, it builds all directories of the broker that none of its other mounts has confirmed.
// Directories that were built stay after an error, so that a repeated call continues with the
// others. progress is called from one goroutine at a time.
func (m *Mount) Prepare(ctx context.Context, plan *attachplan.Plan, names []string, progress func(done, total int64)) (result Result, err error) {
	if err := m.requests.acquire(ctx); err != nil {
		return result, err
	}
	defer m.requests.release()
	result.Node, err = m.identify(ctx, plan)
	if err != nil {
		return result, err
	}
	entries, err := selectEntries(plan, result.Node, names)
	if err != nil || len(entries) == 0 {
		result.Confirmed = err == nil
		return result, err
	}
	confirmation := attachplan.Confirmation{Plan: plan, Cluster: plan.Target.Cluster, Node: result.Node, LogDir: m.opt.LogDir}
	defer m.confirmations.end()
	if err := m.confirmations.begin(ctx, confirmation); err != nil {
		return result, err
	}
	r := &request{Options: m.opt, plan: plan, digest: plan.Digest(), node: result.Node, progress: &counter{report: progress}}
	result.Partitions, err = r.run(ctx, entries, names != nil)
	if err != nil {
		return result, err
	}
	if slices.ContainsFunc(result.Partitions, func(o Outcome) bool { return o.Err != nil }) {
		return result, nil
	}
	err = m.confirmations.confirm(ctx, confirmation, result.Partitions)
	result.Confirmed = err == nil
	return result, err
}

// Discard removes the plan's directories that the broker has not opened, and withdraws them from
// the confirmation. If the store fails, the directories are still gone, and [Mount.Run] completes
// the withdrawal.
func (m *Mount) Discard(ctx context.Context, planID string) (result Result, err error) {
	if err := m.requests.acquire(ctx); err != nil {
		return result, err
	}
	defer m.requests.release()
	if err := m.opt.Volume.Scanner.Wait(ctx); err != nil {
		return result, err
	}
	attached := m.opt.Volume.Seeder.Attached()
	if meta, err := attached.MetaProperties(); err == nil {
		_, result.Node, _ = parseMeta(meta) // it only labels the result
	}
	dirs := attached.Dirs()
	for _, name := range slices.Sorted(maps.Keys(dirs)) {
		if dirs[name].Plan == planID {
			opened, err := attached.Discard(name)
			result.Partitions = append(result.Partitions, Outcome{Name: name, Existed: true, Opened: opened, Err: err})
		}
	}
	defer m.confirmations.wake()
	if _, err := m.confirmations.update(ctx); err != nil {
		return result, fmt.Errorf("the unused directories are removed, and the mount keeps trying to withdraw their confirmation: %w", err)
	}
	return result, nil
}

// identify returns the broker's node id. It fails unless the volume can take the plan's directories.
func (m *Mount) identify(ctx context.Context, plan *attachplan.Plan) (int32, error) {
	attached := m.opt.Volume.Seeder.Attached()
	if err := attached.Check(ctx); err != nil {
		return 0, err
	}
	meta, err := attached.MetaProperties()
	if err != nil {
		return 0, err
	}
	cluster, node, err := parseMeta(meta)
	if err == nil && cluster != plan.Target.Cluster {
		err = fmt.Errorf("the plan is for cluster %s, and this log directory belongs to cluster %s; generate a plan with the --bootstrap-server of this cluster",
			plan.Target.Cluster, cluster)
	}
	return node, err
}

// parseMeta returns the ids in Kafka's meta.properties.
func parseMeta(meta []byte) (cluster string, node int32, err error) {
	about := kafka.ParseMeta(meta)
	cluster = about["cluster.id"]
	n, err := strconv.ParseInt(kafka.NodeOf(about), 10, 32)
	if err != nil || cluster == "" {
		return "", 0, errors.New("meta.properties has no cluster id or no node id")
	}
	return cluster, int32(n), nil
}

// selectEntries returns the named partitions of a broker, or all of them if names is nil.
func selectEntries(plan *attachplan.Plan, node int32, names []string) ([]attachplan.Entry, error) {
	entries := plan.ForNode(node)
	if names == nil {
		return entries, nil
	}
	wanted := map[string]bool{}
	for _, name := range names {
		wanted[name] = true
	}
	entries = slices.DeleteFunc(entries, func(e attachplan.Entry) bool { return !wanted[e.Dir()] })
	for _, e := range entries {
		delete(wanted, e.Dir())
	}
	if len(wanted) > 0 {
		return nil, fmt.Errorf("the plan has no replica of %s on broker %d", slices.Min(slices.Collect(maps.Keys(wanted))), node)
	}
	return entries, nil
}

// A semaphore lets operations that wait for the store run one at a time. No request of the broker needs
// one.
type semaphore chan struct{}

func newSemaphore() semaphore { return make(semaphore, 1) }

func (t semaphore) acquire(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (t semaphore) release() { <-t }

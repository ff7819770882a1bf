package rig

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
)

// Cluster is a set of brokers that use one store. Each has its own directory, mount, daemon and
// volume. The controller is a separate process, so that a fault injected into a broker affects only
// that broker.
type Cluster struct {
	Nodes  []*Rig // in the order of their broker ids, which begin with Options.FirstNode
	Client *kafkaserver.Driver

	clients    *kafkaserver.Pool
	controller *kafkaserver.Broker
}

// controllerNode is the controller's node id.
const controllerNode = 100

// NewCluster creates the directories of the given number of brokers and starts the client. It does
// not mount anything or start a broker. All rigs have the same options.
func NewCluster(brokers int, o Options) (_ *Cluster, err error) {
	c := &Cluster{clients: o.Clients}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	dir := filepath.Join(o.Root, "controller")
	data := filepath.Join(dir, "data")
	if err := os.MkdirAll(data, 0o755); err != nil {
		return nil, err
	}
	config := kafkaserver.Config{
		Dir: dir, DataDir: data, Heap: o.Heap, Measured: o.Measured, Node: controllerNode, Role: kafkaserver.Controller, Pool: o.Clients,
		ClusterID: o.ClusterID, Properties: o.Controller,
	}
	c.controller, err = kafkaserver.NewBroker(o.Install, config)
	if err != nil {
		return nil, err
	}
	c.Client, err = o.client()
	if err != nil {
		return nil, err
	}
	var all []string
	for i := range brokers {
		own := o
		own.Root = filepath.Join(o.Root, "node-"+strconv.Itoa(i+1))
		r, err := newRig(own, member{node: i + max(1, o.FirstNode), controller: c.controller, client: c.Client})
		if err != nil {
			return nil, err
		}
		c.Nodes = append(c.Nodes, r)
		all = append(all, r.bootstrap)
	}
	for _, r := range c.Nodes {
		r.bootstrap = strings.Join(all, ",")
	}
	return c, nil
}

// Up starts the controller and brings every node up.
func (c *Cluster) Up(ctx context.Context) error {
	if err := c.Client.Format(ctx, c.controller); err != nil {
		return err
	}
	return errors.Join(c.controller.Start(ctx), c.Each(func(r *Rig) error { return r.Up(ctx) }))
}

// LoseMetadata stops the controller and deletes its files. The next [Cluster.Up] formats all empty
// directories with the given cluster id.
func (c *Cluster) LoseMetadata(nextID string) error {
	if err := c.controller.Stop(); err != nil {
		return err
	}

	c.controller.SetClusterID(nextID)
	for _, r := range c.Nodes {
		r.Broker.SetClusterID(nextID)
	}
	dir := filepath.Dir(c.controller.Properties())
	return errors.Join(os.RemoveAll(filepath.Join(dir, "metadata")), os.RemoveAll(filepath.Join(dir, "data")))
}

// Kill sends SIGKILL to the controller, and to every broker and mount. The dead mounts remain until
// Close.
func (c *Cluster) Kill() error {
	return errors.Join(c.Each(func(r *Rig) error { return r.Kill() }), c.controller.Kill())
}

// Each calls f for every node, in parallel, and returns all errors.
func (c *Cluster) Each(f func(*Rig) error) error {
	errs := make([]error, len(c.Nodes))
	var all sync.WaitGroup
	for i, r := range c.Nodes {
		all.Go(func() { errs[i] = f(r) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Close stops the client, the nodes and then the controller, which a broker contacts during its
// shutdown.
func (c *Cluster) Close() error {
	var errs []error
	if c.Client != nil {
		errs = append(errs, release(c.clients, c.Client))
	}
	errs = append(errs, c.Each(func(r *Rig) error { return r.Close() }))
	if c.controller != nil {
		errs = append(errs, c.controller.Close())
	}
	return errors.Join(errs...)
}

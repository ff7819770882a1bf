package kafkaserver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Config describes a broker.
type Config struct {
	Dir        string // its own directory: settings, log, cluster metadata
	DataDir    string // log.dirs; it must exist when the broker starts
	Heap       string // JVM heap, "512m" when empty
	Node       int    // node.id, 1 when 0
	ClusterID  string // 16 bytes in URL-safe base64; a fixed id if empty
	Role       Role
	Controller *Broker           // the controller that a Member follows
	Measured   bool              // use production JVM flags instead of those for a quick startup
	TLS        bool              // adds a listener with TLS: see [Broker.TLS]
	Pool       *Pool             // provides the JVM; if nil, each start creates a new process
	Properties map[string]string // server properties on top of the defaults below
}

// Role is what a process is in its cluster.
type Role int

const (
	Alone      Role = iota // a broker that is its own controller: a whole cluster
	Controller             // a controller that is no broker
	Member                 // a broker that follows a controller of another process
)

// Broker is one Kafka process. It keeps its ports and its cluster id over restarts. Start, Stop and
// Kill must not run in parallel.
type Broker struct {
	install    Install
	config     Config
	bootstrap  string
	secure     string   // address of its TLS listener
	controller string   // address of its own controller
	properties string   // path
	dirs       []string // log.dirs and metadata.log.dir
	jvmFlags   []string
	output     *child.Output
	process    *child.Process // nil if the broker is not running
	host       *host          // the JVM that runs the broker; nil if the broker has its own process
}

// NewBroker chooses ports and writes the settings. The data directory still has to be formatted.
func NewBroker(install Install, config Config) (*Broker, error) {
	if err := os.MkdirAll(config.Dir, 0o755); err != nil {
		return nil, err
	}
	ports, err := child.FreePorts(3)
	if err != nil {
		return nil, err
	}
	output, err := child.NewOutput(filepath.Join(config.Dir, "broker.log"))
	if err != nil {
		return nil, err
	}
	b := &Broker{
		install:    install.forBrokers(),
		config:     config,
		bootstrap:  fmt.Sprintf("127.0.0.1:%d", ports[0]),
		controller: fmt.Sprintf("127.0.0.1:%d", ports[1]),
		secure:     fmt.Sprintf("127.0.0.1:%d", ports[2]),
		properties: filepath.Join(config.Dir, "server.properties"),
		output:     output,
	}
	if config.TLS {
		if err := b.writeCertificate(); err != nil {
			return nil, errors.Join(err, output.Close())
		}
	}
	return b, b.Configure(config.Properties)
}

// Configure replaces Config.Properties, from the next start on.
func (b *Broker) Configure(properties map[string]string) error {
	b.config.Properties = properties
	p := b.serverProperties()
	b.dirs = append(strings.Split(p["log.dirs"], ","), p["metadata.log.dir"])
	var lines strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintf(&lines, "%s=%s\n", key, p[key])
	}
	return os.WriteFile(b.properties, []byte(lines.String()), 0o644)
}

// SetClusterID changes the id with which the broker is formatted next.
func (b *Broker) SetClusterID(id string) { b.config.ClusterID = id }

// AddJVMFlags gives the broker a JVM of its own with further flags, from the next start on.
func (b *Broker) AddJVMFlags(flags ...string) { b.jvmFlags = append(b.jvmFlags, flags...) }

// serverProperties returns settings with which a segment's whole life cycle takes seconds.
func (b *Broker) serverProperties() map[string]string {
	p := map[string]string{
		"controller.listener.names": "CONTROLLER",
		"log.dirs":                  b.config.DataDir,
		"metadata.log.dir":          filepath.Join(b.config.Dir, "metadata"),
		// A killed broker can register again only after its old session has expired.
		"broker.session.timeout.ms":                        "4000",
		"broker.heartbeat.interval.ms":                     "500",
		"auto.create.topics.enable":                        "false",
		"offsets.topic.replication.factor":                 "1",
		"offsets.topic.num.partitions":                     "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"transaction.state.log.num.partitions":             "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
		"share.coordinator.state.topic.num.partitions":     "1",
		"group.initial.rebalance.delay.ms":                 "0",
		"log.segment.bytes":                                "4194304",
		"log.retention.ms":                                 "-1",
		"log.retention.check.interval.ms":                  "1000",
		"log.segment.delete.delay.ms":                      "1000",
		"log.initial.task.delay.ms":                        "500",
		"log.flush.offset.checkpoint.interval.ms":          "500",
		"log.flush.start.offset.checkpoint.interval.ms":    "1000",
		"replica.high.watermark.checkpoint.interval.ms":    "500",
		// An idle cluster writes no metadata records.
		"metadata.max.idle.interval.ms":                              "0",
		"log.cleaner.dedupe.buffer.size":                             "10485760",
		"transaction.remove.expired.transaction.cleanup.interval.ms": "3600000",
	}
	maps.Copy(p, b.roleProperties())
	if b.config.TLS {
		b.addTLS(p)
	}
	if b.install.zooKeeper {
		p = b.withZooKeeper(p)
	}
	maps.Copy(p, b.config.Properties)
	return p
}

func (b *Broker) node() int { return max(1, b.config.Node) }

// voter names the one controller of the cluster.
func (b *Broker) voter() string {
	if b.config.Role == Member {
		return b.config.Controller.voter()
	}
	return fmt.Sprintf("%d@%s", b.node(), b.controller)
}

// roleProperties are the settings by which processes find each other.
func (b *Broker) roleProperties() map[string]string {
	broker := "PLAINTEXT://" + b.bootstrap
	controller := "CONTROLLER://" + b.controller
	p := map[string]string{
		"node.id":                  fmt.Sprint(b.node()),
		"controller.quorum.voters": b.voter(),
		"process.roles":            "broker,controller",
		"listeners":                broker + "," + controller,
		"advertised.listeners":     broker,
	}
	switch b.config.Role {
	case Controller:
		p["process.roles"], p["listeners"] = "controller", controller
		delete(p, "advertised.listeners")
	case Member:
		p["process.roles"], p["listeners"] = "broker", broker
	}
	return p
}

// Properties is the path of the broker's settings, for Driver.Format.
func (b *Broker) Properties() string { return b.properties }

// Bootstrap is the address that clients connect to. It stays the same over restarts.
func (b *Broker) Bootstrap() string { return b.bootstrap }

// PID is the process id of the broker.
func (b *Broker) PID() int { return b.process.PID() }

// Log returns the broker's output.
func (b *Broker) Log() *child.Output { return b.output }

// Process is the broker's process since the last start, nil after a clean stop.
func (b *Broker) Process() *child.Process { return b.process }

// Start starts the broker and returns when it serves.
func (b *Broker) Start(ctx context.Context) error {
	from := b.output.Len()
	if err := b.launch(); err != nil {
		return err
	}
	_, started := b.program()
	if err := b.output.Await(ctx, b.process, from, started); err != nil {
		return errors.Join(fmt.Errorf("broker: %w", err), b.Kill())
	}
	return nil
}

// launch starts the broker in a pooled or a new JVM, without waiting for it.
func (b *Broker) launch() (err error) {
	heap := b.config.Heap
	if heap == "" {
		heap = "512m"
	}
	if b.config.Pool != nil && !b.install.noDriver && b.jvmFlags == nil {
		b.host, err = b.config.Pool.host(b, heap)
		if err != nil {
			return err
		}
		b.process = b.host.process
		return b.host.run(b)
	}
	flags := b.install.quick(heap)
	if b.config.Measured {
		flags = steady(heap)
	}
	main, _ := b.program()
	cmd := b.install.java("INFO", append(flags, b.jvmFlags...), main, b.properties)
	cmd.Dir = b.config.Dir
	cmd.Stdout, cmd.Stderr = b.output, b.output
	b.process, err = child.Start(cmd)
	return err
}

// Stop shuts the broker down cleanly and waits for it to exit. It is not an error if the broker is
// not running.
func (b *Broker) Stop() error {
	process := b.process
	host := b.host
	b.process = nil
	b.host = nil
	switch {
	case process == nil || !process.Running():
		return nil
	case host == nil:
		return process.Stop(wait.Timeout())
	}
	free, err := host.stop(b)
	if free {
		return b.config.Pool.takeBack(host)
	}
	return errors.Join(err, host.end())
}

// Kill sends SIGKILL to the broker and waits for it to exit. It is not an error if the broker is
// not running.
func (b *Broker) Kill() error {
	b.host = nil
	if b.process == nil {
		return nil
	}
	return b.process.Kill()
}

// Close stops the broker and closes its log.
func (b *Broker) Close() error { return errors.Join(b.Stop(), b.output.Close()) }

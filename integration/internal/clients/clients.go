package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// Partitions is the number of partitions that each topic must have.
const Partitions = 8

// Library is a Kafka client library.
type Library string

// The libraries.
const (
	Java        Library = "java"
	Librdkafka  Library = "librdkafka"
	FranzGo     Library = "franz-go"
	KafkaPython Library = "kafka-python"
	KafkaJS     Library = "kafkajs"
	// Kcat has one process for each topic, and supports no Options.Certificate.
	Kcat Library = "kcat"
	// Sarama and KafkaGo support no Options.Certificate.
	Sarama  Library = "sarama"
	KafkaGo Library = "kafka-go"
	// KafkaPythonGroup joins its group, whereas KafkaPython assigns its partitions.
	KafkaPythonGroup Library = "kafka-python-group"
	// ShareGroup is Java's share consumer. All consumers are members of the share group
	// Options.Group, which reads all topics.
	ShareGroup Library = "share-group"
)

// Options describe the consumers of one library.
type Options struct {
	Install     kafkaserver.Install
	Library     Library
	Bootstrap   string
	Certificate string                    // path of the broker's certificate; empty for plaintext
	Group       string                    // prefix of the consumer groups, which must be new
	Topics      map[string]*ledger.Ledger // each topic gets one consumer
}

// Consumers are the running consumers of one library.
type Consumers struct {
	Library Library
	options Options
	tally   *tally
	stops   []func() error
}

// Start starts the consumers. The caller must stop them.
func Start(o Options) (*Consumers, error) {
	c := &Consumers{Library: o.Library, options: o, tally: newTally(o.Topics, o.Library != ShareGroup)}
	if err := c.AddMembers(); err != nil {
		return nil, err
	}
	return c, nil
}

// AddMembers starts one more consumer in the group of each topic, also after Stop. The report covers
// all members together.
func (c *Consumers) AddMembers() error {
	start := startProgram
	switch c.Library {
	case FranzGo:
		start = inProcess(consumeWithFranzGo)
	case Sarama:
		start = inProcess(consumeWithSarama)
	case KafkaGo:
		start = inProcess(consumeWithKafkaGo)
	case Kcat:
		start = startKcat
	}

	stop, err := start(c.options, c.tally)
	if err != nil {
		return fmt.Errorf("start the consumers of %s: %w", c.Library, err)
	}
	c.stops = append(c.stops, sync.OnceValue(stop))
	return nil
}

// Produce calls write, which adds records to the ledgers of running consumers. The comparison pauses
// meanwhile, because a consumer can have a record before its producer knows the offset.
func Produce(all []*Consumers, write func()) {
	for _, c := range all {
		c.tally.mu.Lock()
		defer c.tally.mu.Unlock()
	}

	write()
	for _, c := range all {
		c.tally.expect(c.options.Topics)
	}
}

// Report returns what the consumers have received so far.
func (c *Consumers) Report() Report { return c.tally.snapshot() }

// MissingOf returns the number of a topic's records that have not arrived yet.
func (c *Consumers) MissingOf(topic string) int { return c.tally.missingOf(topic) }

// Stop ends the consumers and waits for them. It may be called more than once.
func (c *Consumers) Stop() error { return stopAll(c.stops) }

func stopAll(stops []func() error) (err error) {
	for _, stop := range stops {
		err = errors.Join(err, stop())
	}
	return err
}

// inProcess returns the function that starts a Go library's consumer for each topic. An error of
// consume is a failure unless its context has ended.
func inProcess(consume func(ctx context.Context, o Options, topic string, t *tally) error) func(Options, *tally) (stop func() error, err error) {
	return func(o Options, t *tally) (func() error, error) {
		ctx, cancel := context.WithCancel(context.Background())
		var consumers sync.WaitGroup
		for topic := range o.Topics {
			consumers.Go(func() {
				if err := consume(ctx, o, topic, t); ctx.Err() == nil {
					t.add(fmt.Sprintf("fatal %s %v", topic, err))
				}
			})
		}

		return func() error {
			cancel()
			consumers.Wait()
			return nil
		}, nil
	}
}

func startProgram(o Options, t *tally) (stop func() error, err error) {
	cmd, err := command(o.Install, o.Library, "Consumers")
	if err != nil {
		return nil, err
	}
	cmd.Args = append(cmd.Args, o.Bootstrap, o.Certificate, o.Group)
	cmd.Args = append(cmd.Args, slices.Sorted(maps.Keys(o.Topics))...)
	return startProcess(cmd, t, t.read, t.read)
}

// startProcess runs a command, whose end is a failure. Both functions must read until an error.
func startProcess(cmd *exec.Cmd, t *tally, readStdout, readStderr func(io.Reader)) (stop func() error, err error) {
	events, eventsIn := io.Pipe()
	log, logIn := io.Pipe()
	cmd.Stdout, cmd.Stderr = eventsIn, logIn
	process, err := child.Start(cmd)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var readers sync.WaitGroup
	readers.Go(func() { readStdout(events) })
	readers.Go(func() { readStderr(log) })
	readers.Go(func() {
		select {
		case <-process.Done():
			t.add(fmt.Sprint("fatal all the process has ended: ", process.Err()))
		case <-ctx.Done():
		}
	})
	return func() error {
		cancel()
		err := errors.Join(process.Kill(), eventsIn.Close(), logIn.Close())
		readers.Wait()
		return err
	}, nil
}

// command returns the command line of a library's program, up to the argument LIBRARY. The program is
// given by the name of its Java class.
func command(install kafkaserver.Install, library Library, class string) (*exec.Cmd, error) {
	root, err := testserver.ModuleRoot()
	if err != nil {
		return nil, err
	}
	script := filepath.Join(root, "integration/internal/clients", strings.ToLower(class))
	built := filepath.Join(root, "build/clients")
	if _, err := os.Stat(built); err != nil {
		return nil, fmt.Errorf("run `make setup`: %w", err)
	}
	var cmd *exec.Cmd
	switch library {
	case Java, ShareGroup:
		cmd = install.Program(filepath.Join(built, "classes"), class)
	case Librdkafka, KafkaPython, KafkaPythonGroup:
		cmd = exec.Command("python3", script+".py")
		cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(built, "python"))
	case KafkaJS:
		cmd = exec.Command("node", script+".js")
		cmd.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(built, "node_modules"))
	default:
		return nil, fmt.Errorf("unknown library %q", library)
	}
	cmd.Args = append(cmd.Args, string(library))
	return cmd, nil
}

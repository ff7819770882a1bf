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
	"sync"

	"github.com/tierfs/tierfs/integration/internal/kafka"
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
	// ShareGroup is Java's share consumer. All consumers are members of the share group
	// Options.Group, which reads all topics.
	ShareGroup Library = "share-group"
)

// Options describe the consumers of one library.
type Options struct {
	Install     kafka.Install
	Library     Library
	Bootstrap   string
	Certificate string                    // path of the broker's certificate; empty for plaintext
	Group       string                    // prefix of the consumer groups, which must be new
	Topics      map[string]*ledger.Ledger // each topic gets one consumer
}

// Consumers are the running consumers of one library.
type Consumers struct {
	Library Library
	tally   *tally
	stop    func() error
}

// Start starts the consumers. The caller must stop them.
func Start(o Options) (*Consumers, error) {
	start := startProcess
	if o.Library == FranzGo {
		start = startFranzGo
	}
	t := newTally(o.Topics, o.Library != ShareGroup)
	stop, err := start(o, t)
	if err != nil {
		return nil, fmt.Errorf("start the consumers of %s: %w", o.Library, err)
	}
	return &Consumers{Library: o.Library, tally: t, stop: sync.OnceValue(stop)}, nil
}

// Report returns what the consumers have received so far.
func (c *Consumers) Report() Report { return c.tally.snapshot() }

// Stop ends the consumers and waits for them. It may be called more than once.
func (c *Consumers) Stop() error { return c.stop() }

func startProcess(o Options, t *tally) (stop func() error, err error) {
	cmd, err := command(o)
	if err != nil {
		return nil, err
	}
	events, eventsIn := io.Pipe()
	log, logIn := io.Pipe()
	cmd.Stdout, cmd.Stderr = eventsIn, logIn
	process, err := child.Start(cmd)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var readers sync.WaitGroup
	readers.Go(func() { t.read(events) })
	readers.Go(func() { t.read(log) })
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

// command returns the command line of a library's program.
func command(o Options) (*exec.Cmd, error) {
	root, err := testserver.ModuleRoot()
	if err != nil {
		return nil, err
	}
	sources := filepath.Join(root, "integration/internal/clients")
	built := filepath.Join(root, "build/clients")
	if _, err := os.Stat(built); err != nil {
		return nil, fmt.Errorf("run `make setup`: %w", err)
	}
	var cmd *exec.Cmd
	switch o.Library {
	case Java, ShareGroup:
		cmd = o.Install.Program(filepath.Join(built, "classes"), "Consumers")
	case Librdkafka, KafkaPython:
		cmd = exec.Command("python3", filepath.Join(sources, "consumers.py"))
		cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(built, "python"))
	case KafkaJS:
		cmd = exec.Command("node", filepath.Join(sources, "consumers.js"))
		cmd.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(built, "node_modules"))
	default:
		return nil, fmt.Errorf("unknown library %q", o.Library)
	}
	cmd.Args = append(cmd.Args, string(o.Library), o.Bootstrap, o.Certificate, o.Group)
	cmd.Args = append(cmd.Args, slices.Sorted(maps.Keys(o.Topics))...)
	return cmd, nil
}

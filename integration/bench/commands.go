package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/replica"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// A commandInput is the size of the topic on which the commands are timed.
type commandInput struct{ partitions, segments, segmentMiB int } // segments of each partition

func (in commandInput) String() string {
	return fmt.Sprintf("%d × %d segments of %d MiB", in.partitions, in.segments, in.segmentMiB)
}

func (in commandInput) mib() int { return in.partitions * in.segments * in.segmentMiB }

// timedCommands need only the mount or the store. commandRun.words replaces the words in capitals.
var timedCommands = []string{
	"status DIR",
	"ls DIR",
	"doctor DIR --store STORE",
	"check DIR",
	"cache warm DIR",
	"cache drop DIR",
	"probe STORE",
	"status --from STORE",
	"topics --from STORE",
	"offsets --from STORE",
	"check --from STORE",
	"cat --from STORE --count 1 t",
	"cat --from STORE --count 1 --partition 0 --offset 1500 t",
	"cat --from STORE --partition 0 --format raw t",
	"restore --from STORE --volume VOLUME --as rehearsal --dry-run EMPTY",
	"attach --from STORE --bootstrap-server BROKER --rename t=copy --dry-run DIR",
	"realign --from STORE --bootstrap-server BROKER",
	"mount --read-only --background --from STORE EMPTY",
	"unmount EMPTY",
	"pause DIR",
	"resume DIR",
	"reload DIR",
	"reload --restart DIR",
}

// copyingCommands add volumes or topics, so they follow the commands whose time depends on those.
var copyingCommands = []string{
	"restore --from STORE --volume VOLUME --as rehearsal EMPTY",
	"gc --from STORE --yes --volume-is-gone rehearsal rehearsal",
	"attach --from STORE --bootstrap-server BROKER --rename t=copy DIR",
}

// commandRows times the commands on an evicted topic of a real broker, with the backup on.
func commandRows(ctx context.Context, b bench) (rows []row, _ error) {
	for _, in := range []commandInput{{1, 3, 1}, {1, b.scaled(16), 64}, {b.scaled(200), 5, 1}} {
		more, err := b.timeCommands(ctx, in)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", in, err)
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

// commandRun is a broker with one evicted topic, and a store of the usual speed.
type commandRun struct {
	*rig.Rig
	b     bench
	in    commandInput
	store rig.Store
	words *strings.Replacer // of timedCommands
}

// timeCommands sets up a commandRun, and returns its rows.
func (b bench) timeCommands(ctx context.Context, in commandInput) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stop(), b.removeData()) }()
	root, err := os.MkdirTemp(b.root, "broker-")
	if err != nil {
		return nil, err
	}
	empty, err := os.MkdirTemp(b.root, "empty-")
	if err != nil {
		return nil, err
	}

	store := server.at(link.Endpoint)
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=auto") // the default, which the rig of a single broker turns off
	r, err := rig.New(rig.Options{
		Install: b.install, Root: root, Binary: b.binary, Store: store, Connect: true,
		Settings: "[backup]\nenabled = true\ninterval = \"5 s\"\n",
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Broker.Kill(), r.Close()) }()
	if err := r.Up(ctx); err != nil {
		return nil, err
	}
	status, err := r.Daemon.Status(ctx)
	if err != nil {
		return nil, err
	}

	config := "--config " + r.Daemon.Config()
	words := strings.NewReplacer("DIR", r.View(), "STORE", "s3://"+server.bucket+"/tierfs "+config, "CONFIG", config,
		"VOLUME", status.Volume, "BROKER", r.Bootstrap(), "EMPTY", empty)
	c := commandRun{Rig: r, b: b, in: in, store: store, words: words}
	if err := c.fill(ctx); err != nil {
		return nil, err
	}
	usualSpeed().apply(link)
	return c.rows(ctx)
}

// fill creates and evicts the topic, and waits for a recovery point that has it.
func (c commandRun) fill(ctx context.Context) error {
	_, err := c.Do(ctx, "create", "topic=t", "min=1024", "max=1024",
		fmt.Sprint("partitions=", c.in.partitions), fmt.Sprint("config.segment.bytes=", c.in.segmentMiB<<20))
	if err != nil {
		return err
	}
	if _, err := c.Do(ctx, "produce", "topic=t", fmt.Sprint("records=", c.in.mib()<<10), "batch=65536"); err != nil {
		return err
	}
	if _, err := c.Do(ctx, "commit", "topic=t", "group=g", "offset=1"); err != nil {
		return err
	}
	if err := evict(ctx, c.Rig, "t"); err != nil {
		return err
	}

	// With --until, cat waits for the backup.
	return c.run(ctx, "cat --from STORE --count 1 --until "+time.Now().Format(time.RFC3339Nano)+" t")
}

func (c commandRun) command(line string) *exec.Cmd {
	return c.Daemon.Command(strings.Fields(c.words.Replace(line)))
}

// run runs a command, which must succeed.
func (c commandRun) run(ctx context.Context, command string) error {
	cmd := c.command(command)
	var stderr strings.Builder
	cmd.Stderr = &stderr // the output is discarded, because collecting it would take longer than cat does

	process, err := child.Start(cmd)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return errors.Join(context.Cause(ctx), process.Kill())
	case <-process.Done():
	}

	if err := process.Err(); err != nil {
		return fmt.Errorf("tierfs %s: %w: %s", command, err, strings.TrimSpace(stderr.String()))
	}
	return nil
}

// speed returns the MiB/s of a command that reads the whole topic.
func (c commandRun) speed(ctx context.Context, command string) (float64, error) {
	began := time.Now()
	err := c.run(ctx, command)
	return float64(c.in.mib()) / time.Since(began).Seconds(), err
}

// timed returns the row of one call of run.
func (c commandRun) timed(command string, run func() error) row {
	r := row{what: fmt.Sprintf("`%s`, %v", command, c.in), unit: "s"}
	began := time.Now()
	if err := run(); err != nil {
		r.invalid = err.Error()
	}
	r.lefts = []float64{time.Since(began).Seconds()}
	fmt.Fprintf(os.Stderr, "%s: %.2f s %s\n", r.what, r.lefts[0], r.invalid)
	return r
}

// each runs the commands in their order, and returns a row for each.
func (c commandRun) each(ctx context.Context, commands ...string) (rows []row) {
	for _, command := range commands {
		rows = append(rows, c.timed(command, func() error { return c.run(ctx, command) }))
	}
	return rows
}

func (c commandRun) rows(ctx context.Context) ([]row, error) {
	rows := c.each(ctx, timedCommands...)
	for _, step := range []func(context.Context) ([]row, error){c.download, c.serve, c.seed, c.copy, c.leave} {
		more, err := step(ctx)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

// download compares the two commands that read all objects.
func (c commandRun) download(ctx context.Context) ([]row, error) {
	deep := side{name: "check --deep", run: func(ctx context.Context) (float64, error) {
		return c.speed(ctx, "check --deep DIR")
	}}
	rehydrate := side{name: "rehydrate", run: func(ctx context.Context) (float64, error) {
		speed, err := c.speed(ctx, "rehydrate DIR")
		return speed, errors.Join(err, c.run(ctx, "evict --all DIR"))
	}}
	r, err := compare(ctx, c.b.rounds, fmt.Sprint("Downloading ", c.in), "MiB/s", "0.8", deep, rehydrate)
	return []row{r}, err
}

// serve times a read replica until it is ready.
func (c commandRun) serve(ctx context.Context) ([]row, error) {
	dir, err := os.MkdirTemp(c.b.root, "replica-")
	if err != nil {
		return nil, err
	}

	const command = "serve --from STORE --listen 127.0.0.1:0"
	var server *replica.Server
	r := c.timed(command, func() error {
		server, err = replica.Start(ctx, c.command(command), dir)
		return err
	})
	if err != nil {
		return nil, err
	}
	return []row{r}, server.Close()
}

// seed times the seeding of the topic on a second broker with the same cluster id.
func (c commandRun) seed(ctx context.Context) (_ []row, err error) {
	root, err := os.MkdirTemp(c.b.root, "second-")
	if err != nil {
		return nil, err
	}
	second, err := rig.New(rig.Options{Install: c.b.install, Root: root, Binary: c.b.binary, Store: c.store, FirstNode: 2})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, second.Broker.Kill(), second.Close()) }()
	if err := second.Up(ctx); err != nil {
		return nil, err
	}

	const command = "seed --topic t"
	dir := " " + second.View()
	r := c.timed(command, func() error { return c.run(ctx, command+dir) })

	// The second volume leaves, because its references would keep the objects that the first one deletes.
	return []row{r}, errors.Join(second.Broker.Stop(), c.run(ctx, "rehydrate --off"+dir), c.run(ctx, "unmount"+dir))
}

func (c commandRun) copy(ctx context.Context) ([]row, error) {
	return c.each(ctx, copyingCommands...), nil
}

// leave stops the broker, mounts its directory again, and then makes it a plain directory.
func (c commandRun) leave(ctx context.Context) ([]row, error) {
	if err := c.Broker.Stop(); err != nil {
		return nil, err
	}

	rows := c.each(ctx, "unmount DIR")
	rows = append(rows, c.timed("mount DIR", func() error { return c.Daemon.Start(ctx) }))
	rows = append(rows, c.each(ctx, "rehydrate --off DIR")...)
	rows = append(rows, c.timed("unmount DIR, which deletes the objects", func() error { return c.run(ctx, "unmount DIR") }))
	return append(rows, c.each(ctx, "estimate CONFIG DIR")...), nil
}

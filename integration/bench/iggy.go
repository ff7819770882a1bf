package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/backing"
)

const (
	iggyTopics   = 8    // that the servers of the row about starts have
	iggySegments = 1000 // of these topics together
	iggySends    = 400  // of a round, of 500 messages of 1,000 bytes each
)

// iggyServer is the stand-in for an Iggy server on a directory of its own, with tierfs or without.
type iggyServer struct {
	name   string
	root   string
	config iggyserver.Config
	d      *daemon.Daemon // nil for a plain directory
	*iggyserver.Server
}

// newIggy starts a server; writes is empty for a plain directory.
func (b bench) newIggy(ctx context.Context, name, writes string, store rig.Store, config iggyserver.Config) (*iggyServer, error) {
	s := &iggyServer{name: name, root: filepath.Join(b.root, "iggy-"+strings.ReplaceAll(name, " ", "-")), config: config}
	s.config.Dir = filepath.Join(s.root, "data")
	if err := os.MkdirAll(filepath.Join(s.config.Dir, "streams"), 0o755); err != nil {
		return nil, err
	}
	if writes != "" {
		d, err := daemon.New(daemon.Options{
			Binary: b.binary, Dir: filepath.Join(s.root, "tierfs"), BackingDir: s.config.Dir, Env: store.Env,
			// less than what is read in a round
			Mount: fmt.Sprintf("layout = \"iggy\"\nwrites = %q", writes), Settings: store.Settings + keepLocal + "[cache]\nsize = \"64 MiB\"\n",
		})
		if err != nil {
			return nil, err
		}
		s.d = d
		if err := d.Start(ctx); err != nil {
			return s, err
		}
	}
	return s, s.serve(ctx)
}

func (s *iggyServer) serve(ctx context.Context) (err error) {
	s.Server, err = iggyserver.Start(ctx, s.root, s.config)
	return err
}

func (s *iggyServer) close() error {
	var err error
	if s.Server != nil {
		err = s.Kill()
	}
	if s.d == nil {
		return err
	}
	err = joined(err, s.d.Close())
	dir, openErr := os.Open(filepath.Join(s.config.Dir, "runtime"))
	if openErr != nil {
		return joined(err, openErr)
	}
	defer dir.Close()
	return joined(err, backing.RemoveWipeGuard(int(dir.Fd()))) // otherwise the directory cannot be removed
}

// send sends the given number of requests to a topic, each with 500 messages (0.5 MB).
func (s *iggyServer) send(ctx context.Context, topic, times int) (all []iggyserver.Reply, err error) {
	for range times {
		got, err := s.Do(ctx, iggyserver.Request{Do: "send", Topic: topic, Count: 500, Batch: 250})
		if err != nil {
			return all, err
		}
		all = append(all, got)
	}
	return all, nil
}

// iggyRows compares the stand-in for an Iggy server on a mount with one on a plain directory.
func iggyRows(ctx context.Context, b bench) ([]row, error) {
	var rows []row
	for _, group := range []func(context.Context, bench) ([]row, error){iggySendRows, iggyStartRows, iggyColdPollRows, iggyWaitingRows} {
		more, err := group(ctx, b)
		rows = append(rows, more...)
		if err != nil {
			return rows, err
		}
	}
	return rows, nil
}

// iggyStartRows compares the startup time over evicted and over local segments, both on a mount
// with a cold page cache.
func iggyStartRows(ctx context.Context, b bench) (_ []row, err error) {
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	var sides []side
	for _, name := range []string{"evicted", "local"} {
		s, err := b.newIggy(ctx, name, writeback, rig.FS(bucket), iggyserver.Config{})
		if s != nil {
			defer func() { err = joined(err, s.close()) }()
		}
		if err != nil {
			return nil, err
		}
		for topic := range iggyTopics {
			if _, err := s.Do(ctx, iggyserver.Request{Do: "create", Topic: topic}); err != nil {
				return nil, err
			}
			if _, err := s.send(ctx, topic, 2*b.scaled(iggySegments)/iggyTopics); err != nil {
				return nil, err
			}
		}
		if name == "evicted" {
			if _, err := s.d.Do(ctx, "evict", "--all", s.config.Dir); err != nil {
				return nil, err
			}
		}
		sides = append(sides, side{name: name, goal: "at most 1.2", run: func(ctx context.Context) (float64, error) {
			if err := joined(s.Stop(), dropLogs(s.config.Dir)); err != nil {
				return 0, err
			}
			began := time.Now()
			err := s.serve(ctx)
			return time.Since(began).Seconds(), err
		}})
	}
	return compareAll(ctx, b.rounds, fmt.Sprintf("Iggy, startup with %d segments", b.scaled(iggySegments)), "s", sides...)
}

// dropLogs takes all segments below dir out of the page cache.
func dropLogs(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && strings.HasSuffix(path, ".log") {
			err = rig.DropFile(path)
		}
		return err
	})
}

package iggyserver

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/tierfs/tierfs/internal/broker/iggy"
)

// Main runs the server and does not return if this process was started as a server. Otherwise it
// does nothing.
func Main() {
	set := os.Getenv(asServer)
	if set == "" {
		return
	}
	var config Config
	err := json.Unmarshal([]byte(set), &config)
	if err == nil {
		_ = os.WriteFile("/proc/self/comm", []byte("iggy-server"), 0)
		err = serve(config)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// server is the process.
type server struct {
	Config
	shards []*ring

	mu       sync.Mutex // guards the following fields
	topics   map[int]*partition
	revision uint64 // that of the newest topic
}

func serve(config Config) error {
	s := &server{Config: config, topics: map[int]*partition{}}
	for i := range runtime.NumCPU() {
		r, err := newRing(fmt.Sprint(iggy.ShardPrefix, i))
		if err != nil {
			return err
		}
		s.shards = append(s.shards, r)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	if err := s.start(); err != nil {
		return err
	}
	out := json.NewEncoder(os.Stdout)
	var answering sync.Mutex
	respond := func(r Reply) {
		answering.Lock()
		defer answering.Unlock()
		_ = out.Encode(r)
	}
	respond(Reply{})
	requests := make(chan Request)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			var r Request
			if json.Unmarshal(lines.Bytes(), &r) == nil {
				requests <- r
			}
		}
		stop <- syscall.SIGTERM
	}()
	for {
		select {
		case r := <-requests:
			go func() { respond(s.respond(r)) }()
		case <-stop:
			return s.shutDown()
		}
	}
}

// shutDown makes everything durable, but takes no checkpoint. The kernel closes the files.
func (s *server) shutDown() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.topics {
		p.mu.Lock() // for good, because the process exits
		if !p.refused {
			err = errors.Join(err, p.flush(), p.publish(), p.reserve(0))
		}
	}
	return err
}

func (s *server) respond(r Request) Reply {
	began := time.Now()
	reply := Reply{}
	err := s.do(r, &reply)
	if err != nil {
		reply.Error = err.Error()
	}
	reply.ID = r.ID
	reply.Took = time.Since(began)
	return reply
}

func (s *server) do(r Request, reply *Reply) error {
	s.mu.Lock()
	p := s.topics[r.Topic]
	s.mu.Unlock()
	switch r.Do {
	case "create":
		return s.create(r.Topic)
	case "add":
		reply.Topic = s.unusedNumber()
		return s.create(reply.Topic)
	}
	if p == nil {
		return fmt.Errorf("there is no topic %d", r.Topic)
	}
	if p.refused && r.Do != "delete" {
		return errors.New(Unavailable)
	}
	switch r.Do {
	case "send":
		return p.locked(func() error { return p.send(r, reply) })
	case "poll":
		return p.poll(r, reply)
	case "consume":
		return p.consume(r, reply)
	case "checkpoint":
		return p.locked(p.checkpoint)
	case "retain":
		return p.locked(func() error { return p.retain(r.Count) })
	case "transfer":
		return p.locked(p.transfer)
	case "delete":
		s.mu.Lock()
		delete(s.topics, r.Topic)
		s.mu.Unlock()
		return errors.Join(s.saveTopics(), p.locked(p.remove))
	}
	return fmt.Errorf("unknown request %q", r.Do)
}

// start makes the directories, loads the topics and says in a file that the server serves.
func (s *server) start() error {
	if err := s.checkFormat(); err != nil {
		return err
	}
	for _, dir := range []string{"state", "metadata", "streams"} {
		if err := os.MkdirAll(filepath.Join(s.Dir, dir), 0o755); err != nil {
			return fmt.Errorf("CannotCreateDirectory: %w", err)
		}
	}
	runtimeDir := filepath.Join(s.Dir, "runtime")
	if err := removeAll(runtimeDir); err != nil {
		return fmt.Errorf("%s, Path: %s", "Cannot remove runtime directory", runtimeDir)
	}
	if err := os.Mkdir(runtimeDir, 0o755); err != nil {
		return fmt.Errorf("CannotCreateRuntimeDirectory: %w", err)
	}
	var saved metadata
	known, err := os.ReadFile(filepath.Join(s.Dir, "metadata", "snapshot.bin"))
	if err == nil {
		err = json.Unmarshal(known, &saved)
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		s.revision = saved.Revision
		err = s.load(saved.Topics)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(runtimeDir, "current_config.toml"), []byte("[tcp]\n"), 0o644)
}

// metadata stands for the real server's snapshot and journal.
type metadata struct {
	Revision uint64
	Topics   map[int]uint64 // the revision at which each topic was created
}

// checkFormat names the format of an empty directory, and refuses any other directory without that name.
func (s *server) checkFormat() error {
	const name, format = "storage-format", "IGGY-METADATA-CHANGE-LOG-1\n"
	if content, _ := os.ReadFile(filepath.Join(s.Dir, name)); string(content) == format {
		return nil
	}
	if entries, err := os.ReadDir(s.Dir); err != nil || len(entries) > 0 {
		return errors.Join(errors.New("unsupported storage format"), err)
	}
	return replaceFile(s.Dir, name, []byte(format))
}

// removeAll removes a directory as the server does: it lists all of it, and then removes path by path.
func removeAll(dir string) error {
	var paths []string
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for i := len(paths) - 1; err == nil && i >= 0; i-- {
		err = os.Remove(paths[i])
	}
	return err
}

// load recovers the partitions, those of each shard one after the other on its thread.
// topics has the revision of each topic.
func (s *server) load(topics map[int]uint64) error {
	errs := make([]error, len(s.shards))
	var all sync.WaitGroup
	for i := range s.shards {
		all.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			for _, topic := range slices.Sorted(maps.Keys(topics)) {
				if s.shardOf(topic) != i || errs[i] != nil {
					continue
				}
				p := s.partition(topic, topics[topic])
				errs[i] = p.recover()
				s.add(p)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// namespace returns the number of a topic's only partition.
func namespace(topic int) uint64 { return uint64(topic) << 20 }

func (s *server) shardOf(topic int) int { return iggy.ShardOf(namespace(topic), len(s.shards)) }

func (s *server) partition(topic int, revision uint64) *partition {
	return &partition{server: s, ring: s.shards[s.shardOf(topic)], topic: topic, created: revision, dir: s.PartitionDir(topic)}
}

func (s *server) add(p *partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.topics[p.topic] = p
}

// unusedNumber returns the lowest topic number that the metadata does not have. The directories on
// the disk do not count.
func (s *server) unusedNumber() (topic int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.topics[topic] != nil {
		topic++
	}
	return topic
}

// create adds a topic. It adopts the segments of a directory that names no earlier topic.
func (s *server) create(topic int) error {
	s.mu.Lock()
	s.revision++
	p := s.partition(topic, s.revision)
	s.mu.Unlock()

	if err := p.recover(); err != nil {
		return err
	}
	s.add(p)
	return s.saveTopics()
}

func (s *server) saveTopics() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	saved := metadata{Revision: s.revision, Topics: map[int]uint64{}}
	for topic, p := range s.topics {
		saved.Topics[topic] = p.created
	}
	b, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(s.Dir, "metadata"), "snapshot.bin", b)
}

// replaceFile writes a temporary file, syncs it, and renames it over the original.
func replaceFile(dir, name string, content []byte) error {
	temp := filepath.Join(dir, name+".tmp")
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	err = errors.Join(err, f.Sync())
	if err == nil {
		err = os.Rename(temp, filepath.Join(dir, name))
	}
	return errors.Join(err, syncDir(dir), f.Close())
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

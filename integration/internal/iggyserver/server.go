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

	mu     sync.Mutex // guards topics
	topics map[int]*partition
}

func serve(config Config) error {
	if config.SegmentSize == 0 {
		config.SegmentSize = 1 << 20
	}
	if config.MessageSize == 0 {
		config.MessageSize = 1000
	}
	s := &server{Config: config, topics: map[int]*partition{}}
	for range runtime.NumCPU() {
		r, err := newRing()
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
			return nil // everything that was sent is written; the kernel closes the files
		}
	}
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
	switch r.Do {
	case "send":
		return p.send(r, reply)
	case "poll":
		return p.poll(r, reply)
	case "consume":
		return p.consume(r, reply)
	case "retain":
		return p.retain(r.Count)
	case "purge":
		return errors.Join(p.purge(p.generation+1), s.saveTopics())
	case "transfer":
		return p.transfer()
	case "backup":
		return p.backup()
	case "restore":
		return p.restore()
	case "delete":
		s.mu.Lock()
		delete(s.topics, r.Topic)
		s.mu.Unlock()
		return errors.Join(p.remove(), s.saveTopics())
	}
	return fmt.Errorf("unknown request %q", r.Do)
}

// start makes the directories, loads the topics and says in a file that the server serves.
func (s *server) start() error {
	for _, dir := range []string{"state", "metadata", "streams"} {
		if err := os.MkdirAll(filepath.Join(s.Dir, dir), 0o755); err != nil {
			return fmt.Errorf("CannotCreateDirectory: %w", err)
		}
	}
	runtimeDir := filepath.Join(s.Dir, "runtime")
	if err := removeAll(runtimeDir); err != nil {
		return fmt.Errorf("Iggy(CannotRemoveRuntimeDirectory(%q))", runtimeDir)
	}
	if err := os.Mkdir(runtimeDir, 0o755); err != nil {
		return fmt.Errorf("CannotCreateRuntimeDirectory: %w", err)
	}
	var topics map[int]uint64
	known, err := os.ReadFile(filepath.Join(s.Dir, "metadata", "snapshot.bin"))
	if err == nil {
		err = json.Unmarshal(known, &topics)
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		err = s.load(topics)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(runtimeDir, "current_config.toml"), []byte("[tcp]\n"), 0o644)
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
// topics has the purge generation of each topic: a partition whose purge.gen is lower is purged.
func (s *server) load(topics map[int]uint64) error {
	errs := make([]error, len(s.shards))
	var all sync.WaitGroup
	for i := range s.shards {
		all.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			for _, topic := range slices.Sorted(maps.Keys(topics)) {
				if topic%len(s.shards) != i || errs[i] != nil {
					continue
				}
				p := s.partition(topic)
				errs[i] = p.recover()
				if errs[i] == nil && p.generation < topics[topic] {
					errs[i] = p.purge(topics[topic])
				}
				if errs[i] == nil {
					s.add(p)
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func (s *server) partition(topic int) *partition {
	return &partition{
		server: s, ring: s.shards[topic%len(s.shards)], topic: topic,
		dir: filepath.Join(s.Dir, "streams", "0", "topics", fmt.Sprint(topic), "partitions", "0"),
	}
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

// create starts an empty log without regard to the segments that the directory may already have.
func (s *server) create(topic int) error {
	p := s.partition(topic)
	err := p.makeDirs()
	if err == nil {
		err = errors.Join(p.begin(0), p.loadOffset())
	}
	if err != nil {
		return err
	}
	s.add(p)
	return s.saveTopics()
}

func (s *server) saveTopics() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	topics := map[int]uint64{}
	for topic, p := range s.topics {
		p.mu.Lock()
		topics[topic] = p.generation
		p.mu.Unlock()
	}
	b, err := json.Marshal(topics)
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

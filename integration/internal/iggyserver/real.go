package iggyserver

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	programVariable    = "TIERFS_TEST_IGGY_SERVER"
	username, password = "tester", "only-for-tests"
	messageSize        = 1000
)

// httpClient sends the requests to a real server's HTTP API.
type httpClient struct {
	server     *Server
	config     Config
	url, token string
}

// LaunchReal starts the real server that TIERFS_TEST_IGGY_SERVER names, without waiting for it. Its
// only listener is HTTP on loopback, and it gets none of the caller's environment.
func LaunchReal(dir string, config Config) (*Server, error) {
	program, err := os.Open(os.Getenv(programVariable))
	if err != nil {
		return nil, fmt.Errorf("%s must name an Iggy server; use `make test-iggy IGGY_SERVER=PATH`: %w", programVariable, err)
	}
	defer program.Close()
	// The link gives the process its usual name, and lets any user run a program in any directory.
	link := filepath.Join(dir, "iggy-server")
	if err := os.Symlink("/proc/self/fd/3", link); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	// The server loads the nearest .env file. A debug build rejects the variable that names another one.
	if err := os.WriteFile(filepath.Join(dir, ".env"), nil, 0o644); err != nil {
		return nil, err
	}
	ports, err := child.FreePorts(1)
	if err != nil {
		return nil, err
	}
	address := fmt.Sprint("127.0.0.1:", ports[0])
	cmd := exec.Command(link)
	cmd.Dir, cmd.ExtraFiles = dir, []*os.File{program}
	cmd.Env = []string{
		"IGGY_SYSTEM_PATH=" + config.Dir, "IGGY_HTTP_ADDRESS=" + address,
		"IGGY_TCP_ENABLED=false", "IGGY_QUIC_ENABLED=false", "IGGY_WEBSOCKET_ENABLED=false",
		"IGGY_CLUSTER_ENABLED=false", "IGGY_TELEMETRY_ENABLED=false",
		"IGGY_ROOT_USERNAME=" + username, "IGGY_ROOT_PASSWORD=" + password,
		"IGGY_SYSTEM_MEMORY_POOL_ENABLED=false", "IGGY_SYSTEM_SHARDING_PIN_CORES=false",
	}
	server, err := run(dir, config, cmd)
	if err == nil {
		server.client = &httpClient{server: server, config: config, url: "http://" + address}
	}
	return server, err
}

// Serves also logs in, and creates the only stream if it does not exist.
func (c *httpClient) Serves(ctx context.Context) error {
	err := wait.Until(ctx, func() (bool, error) {
		if !c.server.Process.Running() {
			return false, c.server.ended("start")
		}
		return c.call(ctx, "GET", "/ping", nil, nil) == nil, nil
	})
	if err != nil {
		return err
	}
	var login struct {
		Access struct{ Token string } `json:"access_token"`
	}
	if err := c.call(ctx, "POST", "/users/login", object{"username": username, "password": password}, &login); err != nil {
		return err
	}
	c.token = login.Access.Token
	var streams []object
	if err := c.call(ctx, "GET", "/streams", nil, &streams); err != nil || len(streams) > 0 {
		return err
	}
	return c.call(ctx, "POST", "/streams", object{"name": "tests"}, nil)
}

type object = map[string]any

// call sends body as JSON, and decodes the response into result unless that is nil.
func (c *httpClient) call(ctx context.Context, method, path string, body, result any) error {
	var content []byte
	if body != nil {
		content, _ = json.Marshal(body) // the callers pass only plain values
	}
	request, err := http.NewRequestWithContext(ctx, method, c.url+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.Close = true // an idle connection would delay the server's shutdown
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", "Bearer "+c.token)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return fmt.Errorf("%w: %s", err, c.server.Log.Tail(10))
	}
	defer response.Body.Close()
	content, err = io.ReadAll(response.Body)
	switch {
	case response.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, content)
	case err != nil || result == nil:
		return err
	}
	return json.Unmarshal(content, result)
}

func (c *httpClient) Do(ctx context.Context, r Request) (reply Reply, err error) {
	began, t := time.Now(), c.topic(r.Topic)
	switch r.Do {
	case "create":
		err = t.create(ctx)
	case "add":
		reply.Topic, err = c.add(ctx)
	case "send":
		err = t.send(ctx, r, &reply)
	case "poll", "consume":
		err = t.poll(ctx, r, &reply)
	case "retain":
		err = t.retain(ctx, r.Count)
	case "purge":
		err = t.purge(ctx)
	case "delete":
		err = t.remove(ctx)
	default:
		err = fmt.Errorf("only the simulator supports %q", r.Do)
	}
	reply.Took = time.Since(began)
	return reply, err
}

func (c *httpClient) add(ctx context.Context) (int, error) {
	var created struct{ ID int }
	err := c.call(ctx, "POST", "/streams/0/topics", object{
		"name": rand.Text(), "partitions_count": 1, "compression_algorithm": "none", "max_topic_size": 0, "message_expiry": 0,
		"options": object{
			"segment_size": "1 MiB", "enforce_fsync": strconv.FormatBool(c.config.Persisted),
			"messages_required_to_save": strconv.Itoa(max(c.config.SaveEvery, 1)),
		},
	}, &created)
	if err != nil {
		return 0, err
	}
	t := c.topic(created.ID)
	if err := c.call(ctx, "POST", t.path+"/consumer-groups", object{"name": "group"}, nil); err != nil {
		return 0, err
	}
	return created.ID, await(ctx, func() bool {
		return t.call(ctx, "GET", t.path+"/messages?partition_id=0&kind=first&value=0", nil, nil) == nil
	})
}

// await waits for a change that the server applies after its response.
func await(ctx context.Context, done func() bool) error {
	return wait.Until(ctx, func() (bool, error) { return done(), nil })
}

// httpTopic is partition 0 of a topic.
type httpTopic struct {
	*httpClient
	number    int
	path, dir string
}

func (c *httpClient) topic(number int) httpTopic {
	path := fmt.Sprint("/streams/0/topics/", number)
	return httpTopic{c, number, path, filepath.Join(c.config.Dir, path, "partitions/0")}
}

// create adds topics until one gets the number, and deletes the others.
func (t httpTopic) create(ctx context.Context) error {
	number, err := t.add(ctx)
	switch {
	case err != nil || number == t.number:
		return err
	case number > t.number:
		return fmt.Errorf("topic %d exists", t.number)
	}
	return errors.Join(t.create(ctx), t.topic(number).remove(ctx))
}

// generation returns the number of purges.
func (t httpTopic) generation() uint64 {
	b, _ := os.ReadFile(filepath.Join(t.dir, "purge.gen")) // missing before the first purge
	if len(b) < 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

func (t httpTopic) send(ctx context.Context, r Request, reply *Reply) error {
	var details struct {
		Partitions [1]struct {
			Last  uint64 `json:"current_offset"`
			Count uint64 `json:"messages_count"`
		}
	}
	if err := t.call(ctx, "GET", t.path, nil, &details); err != nil {
		return err
	}
	if p := details.Partitions[0]; p.Last+p.Count > 0 {
		reply.Next = p.Last + 1
	}
	life := t.generation()
	for _, count := range split(r.Count, r.Batch) {
		var messages []object
		for i := range uint64(count) {
			messages = append(messages, object{"id": 0, "payload": message(life*generationLength+reply.Next+i, messageSize)})
		}
		var sent struct {
			Confirmations [1]struct {
				Base uint64 `json:"base_offset"`
			}
		}
		body := object{"partitioning": object{"kind": "partition_id", "value": make([]byte, 4)}, "messages": messages}
		if err := t.call(ctx, "POST", t.path+"/messages", body, &sent); err != nil {
			return err
		}
		if base := sent.Confirmations[0].Base; base != reply.Next {
			return fmt.Errorf("a batch got the offset %d, want %d", base, reply.Next)
		}
		reply.Count += count
		reply.Next += uint64(count)
	}
	return nil
}

// poll reads until it has enough messages or a response has none, and compares them with those that
// were sent.
func (t httpTopic) poll(ctx context.Context, r Request, reply *Reply) error {
	life := t.generation()
	for reply.Next = r.Offset; reply.Count < r.Count; {
		from := fmt.Sprint("kind=offset&value=", reply.Next)
		if r.Do == "consume" {
			from = "kind=next&value=0&auto_commit=true"
		}
		var polled struct {
			Messages []struct {
				Header  struct{ Offset uint64 }
				Payload []byte
			}
		}
		path := fmt.Sprintf("%s/messages?consumer_id=1&partition_id=0&count=%d&%s", t.path, min(r.Count-reply.Count, 1000), from)
		if err := t.call(ctx, "GET", path, nil, &polled); err != nil || len(polled.Messages) == 0 {
			return err
		}
		for _, m := range polled.Messages {
			sent := message(life*generationLength+m.Header.Offset, messageSize)
			followsGap := reply.Count > 0 && m.Header.Offset != reply.Next
			if !bytes.Equal(m.Payload, sent) || followsGap {
				return fmt.Errorf("message %d is not the one that was sent, or follows a gap", m.Header.Offset)
			}
			reply.Count++
			reply.Next = m.Header.Offset + 1
		}
	}
	if r.Do != "consume" {
		return nil
	}
	return await(ctx, func() bool {
		stored, ok, _ := (&partition{dir: t.dir}).storedOffset()
		return ok && stored+1 >= reply.Next
	})
}

// indexes returns the number of index files, which the server removes after their segments.
func (t httpTopic) indexes() int {
	names, _ := filepath.Glob(filepath.Join(t.dir, "*.index")) // the pattern is valid
	return len(names)
}

func (t httpTopic) retain(ctx context.Context, keep int) error {
	if err := t.call(ctx, "DELETE", fmt.Sprint(t.path, "/partitions/0?segments_count=", t.indexes()-keep), nil, nil); err != nil {
		return err
	}
	return await(ctx, func() bool { return t.indexes() == keep })
}

func (t httpTopic) purge(ctx context.Context) error {
	before := t.generation()
	if err := t.call(ctx, "DELETE", t.path+"/purge", nil, nil); err != nil {
		return err
	}
	return await(ctx, func() bool { return t.generation() > before })
}

func (t httpTopic) remove(ctx context.Context) error {
	if err := t.call(ctx, "DELETE", t.path, nil, nil); err != nil {
		return err
	}
	return await(ctx, func() bool {
		_, err := os.Stat(t.dir)
		return errors.Is(err, fs.ErrNotExist)
	})
}

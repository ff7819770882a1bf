package iggyserver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	programVariable    = "TIERFS_TEST_IGGY_SERVER"
	connections        = 16 // that a client keeps open
	username, password = "tester", "only-for-tests"
)

// httpClient sends the requests to a real server's HTTP API.
type httpClient struct {
	server     *Server
	config     Config
	http       *http.Client
	url, token string
}

// LaunchReal starts the real server without waiting for it. It listens only on loopback,
// and it gets none of the caller's environment.
func LaunchReal(dir string, config Config) (*Server, error) {
	config = config.withDefaults()
	program, err := os.Open(cmp.Or(config.Program, os.Getenv(programVariable)))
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
	nodes := config.Cluster
	if nodes == nil {
		if nodes, err = NewCluster(1); err != nil {
			return nil, err
		}
	}
	address := fmt.Sprint("127.0.0.1:", nodes[config.Replica].HTTP)
	cmd := exec.Command(link)
	cmd.Dir, cmd.ExtraFiles = dir, []*os.File{program}
	cmd.Env = []string{
		"IGGY_PATH=" + config.Dir, "IGGY_HTTP_ADDRESS=" + address,
		"IGGY_TCP_ENABLED=false", "IGGY_QUIC_ENABLED=false", "IGGY_WEBSOCKET_ENABLED=false",
		"IGGY_CLUSTER_ENABLED=false", "IGGY_TELEMETRY_ENABLED=false",
		"IGGY_ROOT_USERNAME=" + username, "IGGY_ROOT_PASSWORD=" + password,
		"IGGY_SHARDING_PIN_CORES=false",
	}
	if config.Cluster != nil {
		cmd.Args = append(cmd.Args, "--replica-id", strconv.Itoa(config.Replica))
		cmd.Env = append(cmd.Env, nodes.settings()...)
	}
	cmd.Env = append(cmd.Env, config.Env...)
	server, err := run(dir, config, cmd)
	if err == nil {
		server.client = &httpClient{server: server, config: config, http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}, url: "http://" + address}
	}
	return server, err
}

// A Cluster has the ports of each node.
type Cluster []struct{ HTTP, TCP, Replication int }

// NewCluster chooses free ports for some nodes.
func NewCluster(nodes int) (Cluster, error) {
	ports, err := child.FreePorts(3 * nodes)
	if err != nil {
		return nil, err
	}
	c := make(Cluster, nodes)
	for i := range c {
		c[i].HTTP, c[i].TCP, c[i].Replication = ports[3*i], ports[3*i+1], ports[3*i+2]
	}
	return c, nil
}

// settings returns the environment that all nodes need. With one secret, a node can forward a request to the primary.
func (c Cluster) settings() []string {
	secret := strings.Repeat(password, 3)
	env := []string{
		"IGGY_CLUSTER_ENABLED=true", "IGGY_TCP_ENABLED=true",
		"IGGY_HTTP_JWT_ENCODING_SECRET=" + secret, "IGGY_HTTP_JWT_DECODING_SECRET=" + secret,
	}
	for i, node := range c {
		for name, value := range map[string]any{
			"NAME": fmt.Sprint("node-", i), "IP": "127.0.0.1", "REPLICA_ID": i,
			"PORTS_HTTP": node.HTTP, "PORTS_TCP": node.TCP, "PORTS_TCP_REPLICA": node.Replication,
		} {
			env = append(env, fmt.Sprintf("IGGY_CLUSTER_NODES_%d_%s=%v", i, name, value))
		}
	}
	return env
}

// TieredStorage returns the [Config.Env] with which a server of Iggy's development branch tiers topics itself, to an
// S3 store. It evicts within a second.
func TieredStorage(endpoint, region, bucket, accessKey, secretKey string) []string {
	const prefix = "IGGY_TIERED_STORAGE_"
	return []string{
		prefix + "BACKEND=s3", prefix + "ENDPOINT=" + endpoint, prefix + "REGION=" + region, prefix + "BUCKET=" + bucket,
		prefix + "ACCESS_KEY_ID=" + accessKey, prefix + "SECRET_ACCESS_KEY=" + secretKey,
		"AWS_EC2_METADATA_DISABLED=true", "IGGY_DATA_MAINTENANCE_MESSAGES_INTERVAL=1s",
	}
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
	if err := c.call(ctx, "GET", "/streams", nil, &streams); err != nil || len(streams) > 0 || c.config.Replica > 0 {
		return err
	}
	return c.call(ctx, "POST", "/streams", object{"name": "tests"}, nil)
}

// Session logs in to a real server again. The server handles the writes of each session one by one.
func (s *Server) Session(ctx context.Context) (*Server, error) {
	client := *s.client.(*httpClient)
	session := &Server{client: &client, Process: s.Process, Log: s.Log}
	return session, session.Serves(ctx)
}

// disconnect closes the idle connections, which would delay the server's shutdown.
func (c *httpClient) disconnect() { c.http.CloseIdleConnections() }

type object = map[string]any

// call sends body as JSON, and decodes the response into result unless that is nil. Like Iggy's clients, it
// repeats a request that a cluster has not accepted, as during an election.
func (c *httpClient) call(ctx context.Context, method, path string, body, result any) (err error) {
	waitErr := await(ctx, func() bool {
		err = c.callOnce(ctx, method, path, body, result)
		return err == nil || c.config.Cluster == nil || !strings.Contains(err.Error(), "transient_not_accepted")
	})
	return cmp.Or(err, waitErr)
}

func (c *httpClient) callOnce(ctx context.Context, method, path string, body, result any) error {
	var content []byte
	if body != nil {
		content, _ = json.Marshal(body) // the callers pass only plain values
	}
	request, err := http.NewRequestWithContext(ctx, method, c.url+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", "Bearer "+c.token)
	response, err := c.http.Do(request)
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
	case "checkpoint":
		err = t.checkpoint(ctx)
	case "delete":
		err = t.remove(ctx)
	default:
		err = fmt.Errorf("only the simulator supports %q", r.Do)
	}
	reply.Took = time.Since(began)
	return reply, err
}

func (c *httpClient) add(ctx context.Context) (int, error) {
	options := map[string]string{
		"segment_size": strconv.FormatInt(c.config.SegmentSize, 10), "messages_required_to_save": strconv.Itoa(c.config.SaveEvery),
	}
	if c.config.Persisted {
		options["durability"] = "persisted"
	}
	maps.Copy(options, c.config.TopicOptions)

	var created struct{ ID int }
	err := c.call(ctx, "POST", "/streams/0/topics", object{"name": rand.Text(), "partitions_count": 1, "options": options}, &created)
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

//go:build nightly

package readbucket

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/replica"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const groupTool = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"

// served is a readBucket with two read replicas that share the work.
type served struct {
	*readBucket
	addresses []string
	dirs      []string
	servers   []*replica.Server
	admins    []string // the addresses for metrics
}

// startServers starts both servers. The bucket must have a topic.
func startServers(t *testing.T, b *readBucket) *served {
	s := &served{readBucket: b, servers: make([]*replica.Server, 2)}
	for range s.servers {
		ports, err := child.FreePorts(2)
		b.Must(err)
		s.addresses = append(s.addresses, fmt.Sprint("127.0.0.1:", ports[0]))
		s.admins = append(s.admins, fmt.Sprint("127.0.0.1:", ports[1]))
		s.dirs = append(s.dirs, t.TempDir())
	}

	s.startPeer(t, 0)
	s.startPeer(t, 1)
	return s
}

// testServe compares `tierfs serve` with the broker, and reads through it with real clients. It writes to
// the broker.
func testServe(t *testing.T, b *readBucket) {
	s := startServers(t, b)

	run := func(name string, check func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			inner := *b
			inner.Node = b.In(t)
			s.readBucket = &inner
			check(t)
		})
	}
	run("records", s.compareRecords)
	run("offsets", s.compareOffsets)
	run("security", s.checkSecurity)
	run("following", s.checkFollowing)
	run("tools", s.checkTools)
}

func startServer(t *testing.T, cmd *exec.Cmd, dir string) *replica.Server {
	t.Helper()
	server, err := replica.Start(t.Context(), cmd, dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Close(); err != nil || t.Failed() {
			t.Errorf("the server has ended with %v:\n%s", err, server.Output.Tail(20))
		}
	})
	return server
}

func (s *served) serve(t *testing.T, dir string, args ...string) *replica.Server {
	t.Helper()
	return startServer(t, s.command(context.Background(), "serve", args...), dir)
}

func (s *served) startPeer(t *testing.T, i int) {
	peers := strings.Join(s.addresses, ",")
	s.servers[i] = s.serve(t, s.dirs[i], "--listen", s.addresses[i], "--peers", peers, "--poll-interval", "500ms", "--admin-listen", s.admins[i])
}

// checkPage compares a page of a server's address for metrics with a regular expression.
func (s *served) checkPage(server int, path, want string) {
	s.T.Helper()
	response, err := http.Get("http://" + s.admins[server] + path)
	s.Must(err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	s.Must(err)
	if response.StatusCode != http.StatusOK || !regexp.MustCompile(want).Match(body) {
		s.T.Errorf("%s of server %d: want %q, got %s and\n%s", path, server, want, response.Status, body)
	}
}

func connect(t *testing.T, address string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.DisableClientMetrics())...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func (s *served) tool(t *testing.T, main string, args ...string) string {
	t.Helper()
	out, err := fixture.Install.Tool(s.Ctx, main, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// compareRecords reads all topics with Java's consumer, from the broker and from the servers.
func (s *served) compareRecords(t *testing.T) {
	topics, want, got := slices.Sorted(maps.Keys(s.topics)), t.TempDir(), t.TempDir()
	s.tool(t, "testdata/Consume.java", append([]string{s.Bootstrap(), want}, topics...)...)
	s.tool(t, "testdata/Consume.java", append([]string{s.addresses[1], got}, topics...)...)

	lines := func(dir, name string) []string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return slices.Collect(strings.Lines(string(text)))
	}
	for _, topic := range topics {
		for _, name := range []string{topic + ".read_committed", topic + ".read_uncommitted"} {
			sameRecords(t, name, lines(got, name), lines(want, name))
		}
	}

	for path, want := range map[string]string{"/readyz": "ready", "/healthz": "ok", "/metrics": `(?s)serve_bytes_total\{topic="plain"\} [1-9].*serve_poll_age_seconds \d`} {
		s.checkPage(0, path, want)
	}
}

// compareOffsets compares the first, last and stable offsets, and those for times.
func (s *served) compareOffsets(t *testing.T) {
	type list func(*kadm.Client, context.Context, ...string) (kadm.ListedOffsets, error)
	lists := map[string]list{"first": (*kadm.Client).ListStartOffsets, "last": (*kadm.Client).ListEndOffsets, "stable": (*kadm.Client).ListCommittedOffsets}
	times := []time.Time{time.UnixMilli(0), time.Now().Add(-10 * time.Minute), time.Now().Add(time.Hour)}
	for after := time.Duration(0); after < 65*time.Second; after += 1013 * time.Millisecond {
		times = append(times, s.first.Add(after))
	}
	for _, at := range times {
		lists[at.String()] = func(c *kadm.Client, ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return c.ListOffsetsAfterMilli(ctx, at.UnixMilli(), topics...)
		}
	}

	broker, server := kadm.NewClient(connect(t, s.Bootstrap())), kadm.NewClient(connect(t, s.addresses[0]))
	topics := slices.Collect(maps.Keys(s.topics))
	for name, list := range lists {
		want, wantErr := list(broker, s.Ctx, topics...)
		got, err := list(server, s.Ctx, topics...)
		if err != nil || wantErr != nil || len(want) != len(topics) {
			t.Fatalf("%s: got %v, and from the broker %d topics and %v", name, err, len(want), wantErr)
		}
		want.Each(func(want kadm.ListedOffset) {
			if got, _ := got.Lookup(want.Topic, want.Partition); got.Offset != want.Offset || got.Timestamp != want.Timestamp || got.Err != nil {
				t.Errorf("%s: got %+v, but the broker has %+v", name, got, want)
			}
		})
	}
}

// checkFollowing keeps a consumer at the end of a log that grows by tails and by segments.
func (s *served) checkFollowing(t *testing.T) {
	const before, rounds, perRound = 1200, 3, 700
	from := map[string]map[int32]kgo.Offset{"appendtime": {0: kgo.NewOffset().At(before)}}
	consumer, producer := connect(t, s.addresses[0], kgo.ConsumePartitions(from), kgo.FetchIsolationLevel(kgo.ReadCommitted())), s.producer()
	ctx, cancel := context.WithTimeout(s.Ctx, wait.Timeout())
	defer cancel()

	next := int64(before)
	for end := before + perRound; end <= before+rounds*perRound; end += perRound {
		s.send(producer, "appendtime", end-perRound, perRound)
		for next < int64(end) {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatalf("at offset %d: %v", next, err)
			}
			for _, r := range fetches.Records() {
				if r.Offset != next {
					t.Fatalf("got offset %d, want %d", r.Offset, next)
				}
				next++
			}
		}
	}
}

// checkTools starts a group where the cluster's group was, with Kafka's own tools, and serves that
// recovery point.
func (s *served) checkTools(t *testing.T) {
	// An open transaction delays the recovery points.
	s.Must(s.open.EndTransaction(s.Ctx, kgo.TryAbort))
	server := kadm.NewClient(connect(t, s.addresses[0]))
	wait.Eventually(t, "the last stable offset follows the marker", func() bool {
		stable, err := server.ListCommittedOffsets(s.Ctx, "transactions")
		return err == nil && stable["transactions"][0].Offset == 4010+20+1
	})

	var offsets kadm.Offsets
	offsets.AddOffset("gzip", 0, 1500, -1)
	s.Must(kadm.NewClient(connect(t, s.Bootstrap())).CommitAllOffsets(s.Ctx, "billing", offsets))

	var csv []byte
	var problems strings.Builder
	defer func() { t.Log("tierfs offsets has printed: ", &problems) }()
	wait.Eventually(t, "the backup has the group", func() bool {
		problems.Reset()
		cmd := s.command(s.Ctx, "offsets", "--group", "billing", "--csv")
		cmd.Stderr = &problems

		var err error
		csv, err = cmd.Output()
		return err == nil
	})
	file := filepath.Join(t.TempDir(), "offsets.csv")
	s.Must(os.WriteFile(file, csv, 0o600))

	bootstrap := []string{"--bootstrap-server", s.addresses[1]}
	s.tool(t, groupTool, append(bootstrap, "--group", "billing", "--reset-offsets", "--from-file", file, "--execute")...)
	if out := s.tool(t, groupTool, append(bootstrap, "--describe", "--all-groups")...); !regexp.MustCompile(`billing +gzip +0 +1500 +2000 +500 `).MatchString(out) {
		t.Errorf("kafka-consumer-groups.sh shows\n%s", out)
	}

	consume := append(bootstrap, "--topic", "gzip", "--group", "billing", "--max-messages", "1", "--property", "print.offset=true")
	if out := s.tool(t, "org.apache.kafka.tools.consumer.ConsoleConsumer", consume...); !strings.Contains(out, "Offset:1500") {
		t.Errorf("kafka-console-consumer.sh shows\n%q", out)
	}

	past := s.serve(t, t.TempDir(), "--listen", "127.0.0.1:0", "--at", "latest", "--topic", "gz*")
	ends, err := kadm.NewClient(connect(t, past.Address)).ListCommittedOffsets(s.Ctx)
	if err != nil || len(ends) != 1 || ends["gzip"][0].Offset != 2000 {
		t.Errorf("with --at, got the ends %+v and %v", ends, err)
	}
}

// checkSecurity lists the topics of a user with four libraries, through TLS.
func (s *served) checkSecurity(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		s.Must(os.WriteFile(filepath.Join(dir, name), content, 0o600))
		return filepath.Join(dir, name)
	}

	source := httptest.NewTLSServer(nil) // it has a certificate for 127.0.0.1
	source.Close()
	key, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	s.Must(err)
	certificate := write("certificate.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}))
	server := s.serve(t, dir, "--listen", "127.0.0.1:0", "--tls-cert", certificate,
		"--tls-key", write("key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), "--users", write("users", []byte("ann secret gz* lz4\n")))

	properties := write("client.properties", fmt.Appendf(nil, `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=%s
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ann" password="secret";
`, certificate))
	out := s.tool(t, "org.apache.kafka.tools.TopicCommand", "--bootstrap-server", server.Address, "--command-config", properties, "--describe")
	if strings.Count(out, "PartitionCount: 1") != 2 || !strings.Contains(out, "compression.type=lz4") {
		t.Errorf("kafka-topics.sh shows\n%s", out)
	}

	for want, line := range map[string][]string{"gzip lz4\ngzip lz4\nPOLICY_VIOLATION\n": {"python3", "testdata/login.py"}, "gzip lz4\n": {"node", "testdata/login.js"}} {
		cmd := exec.CommandContext(s.Ctx, line[0], line[1], server.Address, certificate)
		cmd.Env = append(os.Environ(), "PYTHONPATH=../../build/clients/python", "NODE_PATH=../../build/clients/node_modules")
		var stderr strings.Builder
		cmd.Stderr = &stderr
		if out, err := cmd.Output(); err != nil || string(out) != want {
			t.Errorf("%s: got %q and %v, want %q\n%s", line[1], out, err, want, &stderr)
		}
	}
}

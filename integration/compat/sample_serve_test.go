//go:build ci

package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/replica"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// startReadReplica serves a topic of the sample. The caller closes the server.
func (s sample) startReadReplica(t *testing.T, topic string, flags ...string) *replica.Server {
	args := slices.Concat([]string{"serve", "--from", s.store().URL(), "--encryption-identity-file", s.identity(), "--listen", "127.0.0.1:0", "--topic", topic}, flags)
	server, err := replica.Start(t.Context(), exec.Command(fixture.Binary, args...), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return server
}

// resumesGroup checks the offset at which a group continues, given the release's serve/offsets.json.
func (s sample) resumesGroup(t *testing.T, group, topic string, want int64) {
	server := s.startReadReplica(t, topic, "--state-dir", filepath.Join(s.dir, "serve"))
	defer server.Close()

	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	target := ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers(server.Address)}, Topic: topic}
	const partitions, records = 1, 1
	progress, err := ledger.Consume(ctx, target, partitions, group, records)
	if err != nil {
		t.Fatal(err)
	}
	if got := progress.First[0]; got != want {
		t.Errorf("the group %s resumes at offset %d, want %d", group, got, want)
	}
}

// checkReadReplica compares what `tierfs serve` gives a consumer with the output of `tierfs cat`. The
// arguments are those of cat, and end with the topic.
func (s sample) checkReadReplica(t *testing.T, arguments, printed string) {
	var want []string
	for line := range strings.Lines(printed) {
		var r struct {
			Partition, Offset, Timestamp int64
			Value                        string
			ValueBase64                  []byte `json:"value_base64"`
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		want = append(want, fmt.Sprint(r.Partition, r.Offset, r.Timestamp, r.Value+string(r.ValueBase64)))
	}

	words := strings.Fields(arguments)
	flags, topic := words[:len(words)-1], words[len(words)-1]
	server := s.startReadReplica(t, topic, flags...)
	defer server.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(server.Address), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	var got []string
	for len(got) < len(want) && err == nil {
		fetches := client.PollFetches(ctx)
		for _, r := range fetches.Records() {
			got = append(got, fmt.Sprint(int64(r.Partition), r.Offset, r.Timestamp.UnixMilli(), string(r.Value)))
		}
		err = fetches.Err()
	}

	slices.Sort(got)
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%s: a consumer of the read replica got %d records and %v, want the %d of cat", arguments, len(got), err, len(want))
	}
}

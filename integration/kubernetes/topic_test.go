//go:build kubernetes

package kubernetes

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// topic is the topic "orders", with an independent record of what was produced.
type topic struct {
	t      *testing.T
	ledger *ledger.Ledger
}

func target(host, name string) ledger.Target {
	return ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers(host + ":9092")}, Topic: name}
}

// newTopic creates the topic with two partitions, and fills a few segments of each.
func newTopic(t *testing.T, host string) topic {
	client, err := kgo.NewClient(target(host, "").Options...)
	check(t, err)
	defer client.Close()
	wait.Eventually(t, "the topic exists", func() bool {
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 2, 1, map[string]*string{"segment.bytes": new("1048576")}, "orders")
		return err == nil || errors.Is(err, kerr.TopicAlreadyExists)
	})
	o := topic{t, ledger.New(2, 0)}
	o.write(host, 4000)
	return o
}

func (o topic) write(host string, records int) {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), wait.Timeout())
	defer cancel()
	check(o.t, o.ledger.Write(ctx, target(host, "orders"), false, 1, records))
	o.ledger.Require()
}

// verify compares every record of the named topic with the ledger.
func (o topic) verify(host, name string) {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), wait.Timeout())
	defer cancel()
	records, err := o.ledger.Verify(ctx, target(host, name))
	if err != nil || records < 4000 {
		o.t.Fatalf("%d records: %v", records, err)
	}
}

// moveFirstPartition reassigns partition 0 to one broker, and waits until that broker leads it.
func moveFirstPartition(t *testing.T, host string, to int32) {
	client, err := kgo.NewClient(target(host, "").Options...)
	check(t, err)
	defer client.Close()
	adm := kadm.NewClient(client)
	wait.Eventually(t, "the partition has moved", func() bool {
		_, _ = adm.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"orders": {0: {to}}})
		topics, err := adm.ListTopics(t.Context(), "orders")
		return err == nil && topics["orders"].Partitions[0].Leader == to
	})
}

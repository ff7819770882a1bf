//go:build nightly

package recovery

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// transfersPerRound is the number of transactions in one call of commitTransfers.
const transfersPerRound = 20

// accountOf names a topic whose only replica is on a broker.
func accountOf(broker int32) string { return fmt.Sprint("account", broker) }

// commitTransfers commits transactions that write the same value to the accounts of brokers 1 and 2.
func commitTransfers(s *fixture.Site, round string) {
	client := pipelineClient(s, kgo.TransactionalID(round))
	defer client.Close()
	for n := range transfersPerRound {
		s.Must(client.BeginTransaction())
		for _, topic := range []string{accountOf(1), accountOf(2)} {
			s.Must(client.ProduceSync(s.Ctx, &kgo.Record{Topic: topic, Value: fmt.Append(nil, round, n)}).FirstErr())
		}
		s.Must(client.EndTransaction(s.Ctx, kgo.TryCommit))
	}
}

// countTransfers counts the transactions that are committed in both of two topics, and in only one.
func countTransfers(s *fixture.Site, topics ...string) (whole, partial int) {
	ctx, cancel := context.WithTimeout(s.Ctx, wait.Timeout())
	defer cancel()
	copies := map[string]int{}
	for _, topic := range topics {
		client := pipelineClient(s, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
		defer client.Close()
		for next, end := int64(0), sumOfEnds(s, topic); next < end; {
			fetches := client.PollFetches(ctx)
			s.Must(fetches.Err())
			for _, r := range fetches.Records() {
				next = r.Offset + 1
				if !r.Attrs.IsControl() {
					copies[string(r.Value)]++
				}
			}
		}
	}
	for _, n := range copies {
		if n == len(topics) {
			whole++
		}
	}
	return whole, len(copies) - whole
}

// checkTransfers compares the accounts of a plain attach with those of --at latest. Only one broker
// has backed up the second round. One transaction may have been in flight while the point was read.
func checkTransfers(s *fixture.Site, attach []string) {
	whole, partial := countTransfers(s, accountOf(1), accountOf(2))
	s.T.Logf("a plain attach has %d whole transactions, and %d partial ones", whole, partial)
	if whole < transfersPerRound || partial <= 1 {
		s.T.Error("the backups of the two brokers do not differ as intended")
	}
	s.Tierfs(append(attach, "--at", "latest", "--topic", "account*", "--rename", "account1=a", "--rename", "account2=b")...)
	whole, partial = countTransfers(s, "a", "b")
	s.T.Logf("--at latest has %d whole transactions, and %d partial ones", whole, partial)
	if whole < transfersPerRound || partial > 1 {
		s.T.Error("--at latest has lost or divided transactions")
	}
}

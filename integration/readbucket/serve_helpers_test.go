//go:build nightly

package readbucket

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/clients"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// ledgers are the ledgers of topics, by name.
type ledgers = map[string]*ledger.Ledger

func libraries() []clients.Library {
	return []clients.Library{clients.Java, clients.Librdkafka, clients.Kcat, clients.FranzGo, clients.KafkaPythonGroup, clients.KafkaJS, clients.Sarama, clients.KafkaGo}
}

func target(bootstrap, topic string) ledger.Target {
	return ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers(strings.Split(bootstrap, ",")...)}, Topic: topic}
}

// createWithLedgers creates topics for the package clients.
func (b *readBucket) createWithLedgers(names ...string) ledgers {
	topics := ledgers{}
	for _, name := range names {
		b.create(name, clients.Partitions)
		topics[name] = ledger.New(clients.Partitions, 0)
	}
	return topics
}

// write produces n records to each topic.
func (b *readBucket) write(topics ledgers, n int) {
	for name, l := range topics {
		b.Must(l.Write(b.Ctx, target(b.Bootstrap(), name), false, 1, n))
	}
}

// verify compares a topic of any cluster with its ledger, and returns the number of committed records.
func (b *readBucket) verify(bootstrap, topic string, l *ledger.Ledger) int {
	b.T.Helper()
	records, err := l.Verify(b.Ctx, target(bootstrap, topic))
	b.Must(err)
	return records
}

// awaitCopy waits until the last stable offsets of a topic have passed the committed records of a ledger.
func (b *readBucket) awaitCopy(bootstrap, topic string, l *ledger.Ledger) {
	b.T.Helper()
	b.Eventually(topic+" is complete on "+bootstrap, func() (bool, error) {
		offsets, err := l.Offsets(b.Ctx, target(bootstrap, topic))
		for partition, end := range l.Require() {
			if offsets.Stable[partition] < end {
				return false, err
			}
		}
		return true, err
	})
}

// awaitCoordinator waits until the broker has created its topic for the offsets of groups.
func (b *readBucket) awaitCoordinator() {
	admin := kadm.NewClient(b.producer())
	b.Eventually("the broker coordinates groups", func() (bool, error) {
		_, err := admin.FetchOffsets(b.Ctx, "billing")
		return err == nil, nil
	})
}

// admin returns a client of the servers that caches metadata only briefly.
func (s *served) admin() *kadm.Client {
	return kadm.NewClient(connect(s.T, s.addresses[1], kgo.MetadataMinAge(100*time.Millisecond)))
}

// groups are the consumer groups of all libraries, one for each library and topic.
type groups struct {
	*served
	topics ledgers
	all    []*clients.Consumers
	// mayRepeat is the library whose duplicates are expected, if any.
	mayRepeat clients.Library
	// mayFail is the library whose errors are expected, if any.
	mayFail clients.Library
}

func groupName(library clients.Library, topic string) string { return string(library) + "-" + topic }

// startGroups starts one member of each group.
func (s *served) startGroups(topics ledgers) *groups {
	g := &groups{served: s, topics: topics}
	for _, library := range libraries() {
		c, err := clients.Start(clients.Options{Install: fixture.Install, Library: library, Bootstrap: s.addresses[1], Group: string(library), Topics: topics})
		s.Must(err)
		g.all = append(g.all, c)

		s.T.Cleanup(func() {
			s.Must(c.Stop())
			if s.T.Failed() {
				r := c.Report()
				log := strings.Join(r.Log[max(0, len(r.Log)-8):], "\n")
				s.T.Logf("%s lacks %d records of %v. Its log ends with\n%s", library, r.Missing, slices.Sorted(maps.Keys(topics)), log)
			}
		})
	}
	return g
}

func (g *groups) each(f func(*clients.Consumers) error) {
	for _, c := range g.all {
		g.Must(f(c))
	}
}

// produce adds n records to each topic.
func (g *groups) produce(n int) {
	clients.Produce(g.all, func() { g.write(g.topics, n) })
}

// awaitRecords waits until each group has received every record, once and in order.
func (g *groups) awaitRecords() {
	g.T.Helper()
	for _, c := range g.all {
		wait.Eventually(g.T, fmt.Sprint(c.Library, " has all records"), func() bool { return c.Report().Done() })

		r := c.Report()
		repeats := r.Duplicates > 0 && c.Library != g.mayRepeat
		if len(r.Failures) > 0 || repeats {
			g.T.Errorf("%s has %d duplicates, the failures %q and the errors %q", c.Library, r.Duplicates, r.Failures, r.Errors)
		}
	}
}

// checkNoErrors fails the test if an application has seen an error so far.
func (g *groups) checkNoErrors() {
	g.T.Helper()
	for _, c := range g.all {
		if c.Library == g.mayFail {
			continue
		}
		if r := c.Report(); len(r.Errors) > 0 || len(r.Restarts) > 0 {
			g.T.Errorf("%s has the errors %q, and the restarts %q", c.Library, slices.Compact(slices.Clone(r.Errors)), r.Restarts)
		}
	}
}

// awaitBalanced waits until each group has the given number of members, which share the partitions
// equally and have committed all records.
func (g *groups) awaitBalanced(members int) {
	g.T.Helper()
	admin := g.admin()
	for _, library := range libraries() {
		for topic := range g.topics {
			name := groupName(library, topic)
			wait.Eventually(g.T, fmt.Sprintf("%s has %d members and no lag", name, members), func() bool {
				lags, err := admin.Lag(g.Ctx, name)
				return err == nil && isBalanced(lags[name], members)
			})
		}
	}
}

func isBalanced(group kadm.DescribedGroupLag, members int) bool {
	finished := map[string]int{} // partitions, by member
	for _, p := range group.Lag.Sorted() {
		if p.Member != nil && p.Lag == 0 {
			finished[p.Member.MemberID]++
		}
	}

	want := slices.Repeat([]int{clients.Partitions / members}, members)
	return group.State == "Stable" && slices.Equal(slices.Collect(maps.Values(finished)), want)
}

//go:build nightly

package recovery

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
)

// operator has a shell with tierfs and Kafka's tools.
type operator struct {
	*fixture.Site
	dir string
}

// TestUndoAsAdvised undoes mistakes with the commands that tierfs prints, and with those of the guide.
func TestUndoAsAdvised(t *testing.T) {
	t.Parallel()
	site := fixture.StartSite(t, fixture.BackupOptions(fixture.FSStore(t), "own"), "own")
	o := newOperator(site)
	t.Run("DeleteRecords", func(t *testing.T) { o.in(t).undoDeleteRecords() })
	t.Run("group offsets", func(t *testing.T) { o.in(t).undoOffsets() })
	t.Run("tombstones", func(t *testing.T) { o.in(t).undoTombstones() })
	t.Run("retention", func(t *testing.T) { o.in(t).undoRetention() })
}

func newOperator(site *fixture.Site) operator {
	o := operator{site, site.T.TempDir()}
	o.Must(os.Symlink(fixture.Binary, filepath.Join(o.dir, "tierfs")))
	for name, class := range map[string]string{
		"consumer-groups": "consumer.group.ConsumerGroupCommand", "console-producer": "ConsoleProducer", "topics": "TopicCommand",
	} {
		o.Must(os.WriteFile(filepath.Join(o.dir, "kafka-"+name+".sh"), fixture.Install.Script("org.apache.kafka.tools."+class), 0o755))
	}
	return o
}

func (o operator) in(t *testing.T) operator {
	o.Site = new(*o.Site)
	o.Node = o.Node.In(t)
	return o
}

func (o operator) run(script string) string {
	o.T.Helper()
	out := fixture.RunIn(o.T, o.dir, "PATH=$PWD:$PATH\n"+script)
	o.T.Logf("$ %s\n%s", script, out)
	return out
}

// guide returns the shell blocks of a recovery or a recipe, for this cluster and a time.
func (o operator) guide(title string, at time.Time) (blocks []string) {
	page, err := os.ReadFile("../../docs/recover.md")
	o.Must(err)
	recipes, err := os.ReadFile("../../docs/reference/recipes.md")
	o.Must(err)
	_, section, _ := strings.Cut(string(page)+string(recipes), "\n## "+title+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	section = strings.NewReplacer("s3://my-bucket/kafka", human.ShellQuote(o.Store.URL()), "kafka-1:9092", o.Bootstrap(),
		"2026-03-01T08:00:00Z", at.Format(time.RFC3339Nano)).Replace(section)
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, strings.TrimSpace(m[1]))
	}
	return blocks
}

// only returns the rest of the only line that has a text, beginning with that text.
func (o operator) only(output, begin string) string {
	o.T.Helper()
	found := regexp.MustCompile(regexp.QuoteMeta(begin)+".*").FindAllString(output, -1)
	if len(found) != 1 {
		o.T.Fatalf("%d lines have %q in:\n%s", len(found), begin, output)
	}
	return found[0]
}

// saved waits until the store has the cluster as it is now, and returns a time for --at.
func (o operator) saved() time.Time {
	since := time.Now()
	o.Must(o.Store.AwaitPoint(o.Ctx, o.ID, "the current state", func(p *clusterstate.Point) bool { return p.State.Captured.After(since) }))
	return time.Now()
}

// history returns the output of `topics --history` once it has a text.
func (o operator) history(topic, has string) (out string) {
	o.Eventually("the history has "+has, func() (bool, error) {
		r, err := o.Daemon.Run(o.Ctx, "topics", "--config", o.Daemon.Config(), "--kafka-bootstrap-servers=", "--history", "--topic", topic)
		out = r.Stdout
		return r.Code == 0 && strings.Contains(out, has), err
	})
	o.T.Log(out)
	return out
}

func (o operator) commit(group, topic string, offsets map[int32]int64) {
	all := kadm.Offsets{}
	for partition, offset := range offsets {
		all.AddOffset(topic, partition, offset, -1)
	}
	o.Eventually("the commit", func() (bool, error) { return o.Admin.CommitAllOffsets(o.Ctx, group, all) == nil, nil })
}

func (o operator) undoDeleteRecords() {
	l := o.Create("trimmed", 1, 0, "config.retention.ms=2592000000")
	o.Write("trimmed", l, false, 300)
	o.commit("audit", "trimmed", map[int32]int64{0: 200})
	consumer, err := kgo.NewClient(append(o.Options, kgo.ConsumerGroup("audit"), kgo.ConsumeTopics("trimmed"))...)
	o.Must(err)
	defer consumer.Close()
	o.Must(consumer.PollFetches(o.Ctx).Err())
	o.saved()
	o.MustDo("trim", "topic=trimmed", "offset=129")
	command := o.only(o.history("trimmed", "trimmed lost 129 of its 300 offsets\n  tierfs"), "tierfs attach --from")
	o.only(o.run(strings.Replace(command, "--skip-groups", "--dry-run", 1)), `active members: "audit"`)
	o.run(command)
	name := strings.Fields(o.only(command, "trimmed-2"))[0]
	if n := o.Matches(name, l); n != 300 {
		o.T.Errorf("%s has %d records", name, n)
	}
}

// At the time of the undo, the group had no offset in invoices-1, and one in a topic that is deleted
// later. invoices-2 and credits do not exist yet.
func (o operator) undoOffsets() {
	l := o.Create("invoices", 2, 0)
	o.Write("invoices", l, false, 120)
	o.Create("drafts", 1, 0)
	o.commit("billing", "drafts", map[int32]int64{0: 0})
	o.commit("billing", "invoices", map[int32]int64{0: 7})
	undo := strings.Join(o.guide("Group offsets", o.saved()), "\n")

	_, err := o.Admin.DeleteTopic(o.Ctx, "drafts")
	o.Must(err)
	added, err := o.Admin.CreatePartitions(o.Ctx, 1, "invoices")
	o.Must(err)
	o.Must(added.Error())
	o.Create("credits", 1, 0)
	o.commit("billing", "credits", map[int32]int64{0: 100})
	o.commit("billing", "invoices", map[int32]int64{0: 60, 1: 60, 2: 100})
	o.saved()
	o.run(undo)
	invoices := map[string]int64{"invoices-0": 7, "invoices-1": 0, "invoices-2": 0}
	want := maps.Clone(invoices)
	want["credits-0"] = 0
	o.committed("billing", want)

	deleted, err := o.Admin.DeleteGroup(o.Ctx, "billing")
	o.Must(err)
	o.Must(deleted.Err)
	o.run(undo)
	o.committed("billing", invoices)
}

// committed checks some offsets of a group, by the name of the partition.
func (o operator) committed(group string, want map[string]int64) {
	o.T.Helper()
	offsets, err := o.Admin.FetchOffsets(o.Ctx, group)
	o.Must(err)
	got := map[string]int64{}
	offsets.Each(func(one kadm.OffsetResponse) { got[fmt.Sprint(one.Topic, "-", one.Partition)] = one.At })
	for name, offset := range want {
		if at, ok := got[name]; !ok || at != offset {
			o.T.Errorf("group %s has the offsets %v; want %d in %s", group, got, offset, name)
		}
	}
}

func (o operator) undoTombstones() {
	o.Create("users", 1, 1, lateUnlink)
	producer := o.ProducerOf("users")
	write := func(pairs ...string) {
		for _, pair := range pairs {
			key, value, hasValue := strings.Cut(pair, "=")
			r := &kgo.Record{Key: []byte(key)}
			if hasValue {
				r.Value = []byte(value)
			}
			o.Must(producer.ProduceSync(o.Ctx, r).FirstErr())
		}
	}
	write("lost=0", `lost={"a": 1}`, "updated=1", "rewritten=1", "spared=1", "gone=1", "gone", "again=1", "again")
	at := o.saved()
	write("updated=2", "new=2", "again=2")
	write("lost", "updated", "rewritten", "new", "gone", "again") // the mistake
	write("rewritten=3", "spared=3", "later=3")
	o.saved()
	filler := "filler=" + strings.Repeat("x", 600_000)
	write(filler, filler, "filler=3")
	awaitCleaned(o.Node, "users", basesOf(o.Node, "users")[1])
	o.Eventually("the store has the compacted log", func() (bool, error) {
		r, err := o.Daemon.Run(o.Ctx, "cat", "--from", o.Store.URL(), "users")
		return r.Code == 0 && !strings.Contains(r.Stdout, `"offset":1,`), err
	})
	o.saved()
	o.run(strings.Join(o.guide("Deleted keys", at), "\n"))
	o.saved()
	got := o.run("tierfs cat --from " + human.ShellQuote(o.Store.URL()) + " users | jq -cSs from_entries")
	o.only(got, `{"again":"2","filler":"3","gone":null,"later":"3","lost":"{\"a\": 1}","new":"2","rewritten":"3","spared":"3","updated":"2"}`)
}

func (o operator) undoRetention() {
	const group = "slow one"
	l := o.Create("orders", 2, 0)
	o.Write("orders", l, false, 600)
	behind := map[int32]int64{0: 20, 1: 30}
	ends := o.Offsets("orders", l).End
	o.commit(group, "orders", behind)
	o.commit("prompt", "orders", ends)
	o.saved()
	o.MustDo("alter", "topic=orders", "config.retention.ms=604")
	o.Eventually("retention has emptied the topic", func() (bool, error) { return maps.Equal(o.Offsets("orders", l).Start, ends), nil })
	o.saved()
	steps := o.guide("Replace the topic", time.Time{})
	o.only(o.run("! "+strings.Replace(steps[0], "--topic-config retention.ms=-1", "", 1)), "not attached: orders: with retention.ms=604,")

	o.MustDo("alter", "topic=orders", "config.retention.ms=-1")
	o.saved()
	o.Tierfs("pause", o.View())
	o.Write("orders", l, false, 60)
	o.only(o.run("! "+steps[0]), "exists: orders: do not delete it yet, because the store lacks its last records")
	o.Tierfs("resume", o.View())
	o.Resumes(group, "orders", l, ends) // the jump
	o.saved()
	history := o.history("orders", fmt.Sprintf("group %q may have skipped records of orders: Kafka removed 550 offsets", group))
	o.only(history, "tierfs attach --from")
	o.run("tierfs status --json " + o.View() + " | jq -er '.lost_records[0].command' | grep -e --config | sh")

	preview := o.run("! " + steps[0])
	o.only(preview, "exists: orders: the store has its last record")
	o.only(preview, "not attached:")
	moveBack := o.only(o.run(steps[1]), "csv=")
	o.only(history, moveBack)
	o.run(moveBack)
	o.Resumes(group, "orders", l, behind)
	o.Attached("orders", l, 0)
	o.saved()
	if n := strings.Count(o.Tierfs("cat", "--from", o.Store.URL(), "orders"), "\n"); n != 660 {
		o.T.Errorf("cat prints %d records", n)
	}
}

package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// seedsBesideDrill seeds a replica while a drill has more of the partition than production: it
// begins earlier, and its test records reach further.
func (c *cluster) seedsBesideDrill(settings string) {
	from, target := c.nodes[1], c.nodes[2]
	c.fill("drilled", "2")
	from.archive("drilled")
	bases := from.bases("drilled")
	drill := from.drill(settings)
	defer func() { from.must(drill.Close()) }()
	from.awaitManifest("drill", "drilled", from.writeTestRecords(drill, "drilled", bases))

	c.do("produce", "topic=drilled", "records=1000", "batch=65536")
	from.deleteRecords("drilled", bases[2])
	from.archive("drilled")

	said := target.tierfs("plant", "--topic", "drilled", target.View())
	c.t.Log(said)
	if !strings.Contains(said, from.status().Volume) {
		c.t.Error("plant does not name the volume that it has used")
	}
	if got, want := target.bases("drilled"), from.bases("drilled"); !slices.Equal(got, want) {
		c.t.Fatalf("seeded the segments %v, production has %v", got, want)
	}
	c.do("reassign", "topic=drilled", "brokers=2,3")
	c.wantRecords(target, "drilled", recoveryRecords+1000-bases[2])
}

// drill restores the volume under the name "drill" and mounts it.
func (f *fixture) drill(settings string) *daemon.Daemon {
	f.t.Helper()
	dir := f.t.TempDir()
	d, err := daemon.New(daemon.Options{
		Binary: binary, Dir: f.t.TempDir(), BackingDir: dir, Settings: f.store.Settings + settings, Env: f.store.Env,
	})
	f.must(err)
	f.tierfs("restore", "--config", d.Config(), "--volume", f.status().Volume, "--as", "drill", dir)
	// The broker of a drill runs on a copy of the metadata log, so it has production's cluster id.
	about, err := os.ReadFile(filepath.Join(f.View(), "meta.properties"))
	f.must(err)
	f.must(os.WriteFile(filepath.Join(dir, "meta.properties"), about, 0o644))
	if err := d.Start(f.ctx); err != nil {
		f.t.Fatal(err, d.Close())
	}
	return d
}

// writeTestRecords does what the broker of a drill would: it fills the active segment and rolls it.
// It then uploads that segment, and returns the base offsets that the drill has.
func (f *fixture) writeTestRecords(drill *daemon.Daemon, topic string, bases []int64) []int64 {
	f.t.Helper()
	active := bases[len(bases)-1]
	log, index, next := segmenttest.Kafka(uint64(active), 50, 100, 100)
	write := func(name string, content []byte) {
		file, err := os.OpenFile(filepath.Join(drill.Mountpoint(), name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
		f.must(err)
		defer file.Close()
		_, err = file.Write(content)
		f.must(err)
		f.must(file.Sync())
	}
	// This snapshot has no producers: version 1, the checksum, and a count of 0.
	write(fmt.Sprintf("%s-0/%020d.snapshot", topic, next), []byte{0, 1, 0x48, 0x67, 0x4b, 0xc7, 0, 0, 0, 0})
	write(fmt.Sprintf("%s-0/%020d.log", topic, next), nil)
	write(fmt.Sprintf("%s-0/%020d.index", topic, active), index)
	write(fmt.Sprintf("%s-0/%020d.log", topic, active), log)
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		write(name, fmt.Appendf(nil, "0\n1\n%s 0 %d\n", topic, next))
	}
	_, err := drill.Do(f.ctx, "evict", "--all", drill.Mountpoint())
	f.must(err)
	return append(slices.Clone(bases), int64(next))
}

// seedsOpenTransaction seeds a partition that ends inside a transaction. The new replica joins the
// ISR while the store is unreachable.
func (c *cluster) seedsOpenTransaction(network *proxy.Proxy) {
	from, target := c.nodes[1], c.nodes[2]
	c.fillWithTransactions("seeded", "2")
	from.archive("seeded")
	c.t.Log(target.tierfs("plant", "--topic", "seeded", target.View()))
	if bases := target.bases("seeded"); bases[len(bases)-1] <= lastTransaction {
		c.t.Fatalf("the seeded segments %v end before the last transaction", bases)
	}
	from.must(network.Set(c.ctx, proxy.Refuse))
	_, err := from.Do(c.ctx, "reassign", "topic=seeded", "brokers=2,3")
	from.must(errors.Join(err, network.Set(c.ctx, proxy.Pass)))
	c.wantRecords(target, "seeded", recoveryRecords-transactionRecords, "isolation=read_committed")

	// If those bytes are missing after all, the thread that reads them must wait for the store.
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/comm", target.Broker.PID()))
	target.must(err)
	if !slices.ContainsFunc(threads, func(path string) bool {
		name, _ := os.ReadFile(path) // the thread may have ended
		return strings.HasPrefix(string(name), "kafka-3") && layout.GivesUp(strings.TrimSpace(string(name)))
	}) {
		c.t.Error("the broker's metadata thread is not recognized")
	}
}

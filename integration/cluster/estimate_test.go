//go:build nightly

package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// Each partition gets a record per second. A round of the backup takes 3 seconds instead of a minute.
const (
	billedRecord = 4096 // bytes
	billedRoll   = 15   // seconds
	billedWarmup = 4 * billedRoll
	billedPeriod = 3 * billedRoll

	billedSettings = `[retention]
delete_grace = "1 s"
default_local_retention_age = "1 s"
[housekeeping]
interval = "15 s"
manifest_upload_interval = "3 s"
recovery_test_interval = "45 s"
[backup]
enabled = %t
interval = "3 s"
history = "6 s"
`
)

// The estimate agrees with what a proxy counts in front of the store, while Kafka writes and deletes
// segments at a constant rate. The estimate and the mounts use the same settings and short waits.
func TestEstimateAgreesWithACountedRun(t *testing.T) {
	binary := fixture.BinaryOf(t, binaries.ShortWaits)
	for name, c := range map[string]struct {
		brokers, partitions int
		backup              bool
		share               string
	}{
		"mostly_periodic": {1, 1, true, "auto"},
		"mostly_segments": {1, 15, false, "off"},
		"three_replicas":  {3, 5, true, "auto"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store, proxy := fixture.FaultyStore(t)
			o := fixture.BackupOptions(store, "billed")
			o.Store.Env = append(o.Store.Env, "TIERFS_STORE_SHARE="+c.share)
			o.Settings = fmt.Sprintf(billedSettings, c.backup)
			o.Broker["log.retention.check.interval.ms"] = "1000"
			o.Broker["log.initial.task.delay.ms"] = "1000"
			cluster := fixture.NewCluster(t, c.brokers, o)
			for _, f := range cluster.Nodes {
				f.Daemon.SetBinary(binary)
			}
			f := cluster.Nodes[0]
			f.Must(cluster.Up(f.Ctx))
			f.MustDo("create", "topic=steady", fmt.Sprint("partitions=", c.partitions), cluster.Brokers(nil),
				fmt.Sprint("config.segment.ms=", billedRoll*1000-500), "config.retention.ms=20000", "config.file.delete.delay.ms=100")

			counted := bill{kinds: map[string][2]int64{}}
			produceSteadily(f, c.partitions, func() { proxy.HangIf(counted.add) })
			proxy.HangIf(nil)
			for _, kind := range slices.Sorted(maps.Keys(counted.kinds)) {
				t.Logf("%4d requests with %8d bytes: %s", counted.kinds[kind][0], counted.kinds[kind][1], kind)
			}

			args := []string{"estimate", "--json", "--config", f.Daemon.Config()}
			for range c.brokers {
				args = append(args, steadyLogDir(f, c.partitions))
			}
			var r estimate.Report
			f.Must(json.Unmarshal([]byte(f.Tierfs(args...)), &r))

			compare := func(what string, perMonth, want int64) {
				got := float64(perMonth) * billedPeriod / (30 * 24 * 3600)
				t.Logf("%s: estimated %.0f, counted %d", what, got, want)
				if math.Abs(got/float64(want)-1) > 0.25 {
					t.Errorf("the %s differ by more than 25 %%", what)
				}
			}
			compare("writes", r.Store.WritesPerMonth, counted.writes)
			compare("reads", r.Store.ReadsPerMonth, counted.reads)
			compare("bytes", r.Store.UploadBytesPerMonth, counted.bytes)
		})
	}
}

// bill counts requests as S3 bills them.
type bill struct {
	writes, reads, bytes int64
	kinds                map[string][2]int64 // requests and bytes, which show what a wrong estimate lacks
}

var variablePart = regexp.MustCompile(`[\w-]{20,}|[0-9a-f]{8,}|\d+`)

// add counts a request, and lets it pass.
func (b *bill) add(r *http.Request) (hang bool) {
	method := r.Method
	if r.URL.Query().Has("list-type") {
		method = "LIST"
	}
	switch method {
	case "LIST", http.MethodPut:
		b.writes++
		b.bytes += r.ContentLength
	case http.MethodGet, http.MethodHead:
		b.reads++
	}

	kind := method + " " + variablePart.ReplaceAllString(cmp.Or(r.URL.Query().Get("prefix"), r.URL.Path), "*")
	b.kinds[kind] = [2]int64{b.kinds[kind][0] + 1, b.kinds[kind][1] + r.ContentLength}
	return false
}

// produceSteadily writes for the warm-up, calls warm, and writes for the billed period. The partitions
// begin one after another, so that they do not roll together.
func produceSteadily(f *fixture.Node, partitions int, warm func()) {
	site := fixture.NewSite(f, "billed")
	client, err := kgo.NewClient(append(site.Options, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	f.Must(err)
	defer client.Close()

	began := time.Now()
	for second := range billedWarmup + billedPeriod + 1 {
		due := began.Add(time.Duration(second) * time.Second)
		time.Sleep(time.Until(due)) // testrules: this paces a load
		if second == billedWarmup {
			warm()
		}

		var records []*kgo.Record
		for p := range min(partitions, 1+second*partitions/billedRoll) {
			records = append(records, &kgo.Record{Topic: "steady", Partition: int32(p), Timestamp: due, Value: make([]byte, billedRecord)})
		}
		f.Must(client.ProduceSync(f.Ctx, records...).FirstErr())

		// A consumer's progress changes the cluster state in each round.
		var offsets kadm.Offsets
		offsets.AddOffset("steady", 0, int64(second), -1)
		f.Must(site.Admin.CommitAllOffsets(f.Ctx, "readers", offsets))
	}
}

// steadyLogDir returns a log directory with ten minutes of the same load, which is the least from
// which the estimate takes a rate.
func steadyLogDir(f *fixture.Node, partitions int) string {
	const seconds = 600
	dir := f.T.TempDir()
	write := func(name string, content []byte) {
		f.Must(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		f.Must(os.WriteFile(filepath.Join(dir, name), content, 0o644))
	}
	write("meta.properties", []byte("cluster.id=billed\n"))

	began := time.Now().Add(-seconds * time.Second)
	for base := 1; base < seconds; base += billedRoll {
		var log []byte
		for i := base; i < base+billedRoll; i++ {
			log = append(log, kafka.EncodeBatch(uint64(i), began.Add(time.Duration(i)*time.Second), [][]byte{make([]byte, billedRecord)})...)
		}
		for p := range partitions {
			write(fmt.Sprintf("steady-%d/%020d.log", p, base), log)
		}
	}

	checkpoint := fmt.Appendf(nil, "0\n%d\n", partitions)
	for p := range partitions {
		checkpoint = fmt.Appendf(checkpoint, "steady %d %d\n", p, seconds)
	}
	write("recovery-point-offset-checkpoint", checkpoint)
	write("replication-offset-checkpoint", checkpoint)
	return dir
}

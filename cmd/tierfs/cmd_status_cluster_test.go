package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/metrics/status"
)

// storeWithSummary returns the flags of a store whose volume a has published s. The volume b of
// cluster C has published nothing.
func storeWithSummary(t *testing.T, s summary.Summary) []string {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	b.Replica("b", 2, 0)
	s.VolumeID = r.Owner.Volume
	s.Epoch = r.Owner.Epoch
	must(t, summary.Write(t.Context(), bucket.Plain(b), catalogtest.Prefix, r.Name, &s))
	return directoryStore(t, b)
}

func TestClusterStatus(t *testing.T) {
	store := storeWithSummary(t, summary.Summary{
		Cluster: "D", Host: "kafka-1", Version: "0.4.0", Backup: "on", BackupAgeSeconds: 12, SharingRatio: 1.02,
		Sizes:    summary.Sizes{DiskSize: 100 << 30, DiskUsed: 40 << 30, Local: 30 << 30, Remote: 90 << 30, Stored: 35 << 30, Saved: 70 << 30},
		Cost:     &status.Cost{Currency: "USD", StorageMonth: 0.8},
		Problems: []status.Problem{{Code: "disk-full", Severity: status.SeverityError, Problem: "the disk is full", Fix: "free some space"}},
		Brokers:  []summary.Broker{{Node: "1"}, {Node: "3", Host: "kafka-3"}},
	})
	for args, want := range map[string]struct {
		status int
		says   string
	}{
		"":                           {0, "2 - b - UNKNOWN|not checked whether every broker runs|they include 0 of 1 volume|cluster D in fs:"},
		"--cluster D":                {0, "1 kafka-1 a 0.4.0 ERROR|40 % of 100 GiB 30 GiB 90 GiB 70 GiB 12s disk-full|3 kafka-3 - - NO-MOUNT|1.02 bytes|0.80 USD a month"},
		"--check":                    {1, "ERROR broker 1: the disk is full what to do free some space"},
		"--check --json":             {1, `"code": "disk-full"|"cluster": "D"`},
		"--check --cluster C":        {0, "WARNING broker 2: not checked"},
		"--cluster E":                {1, `no volume has the cluster id "E"`},
		"--cluster=":                 {2, "--cluster is empty"},
		"--topics":                   {2, "tierfs topics --from |fs:/"},
		"/var/lib/kafka":             {2, "either MOUNTPOINT"},
		"--store-share-prefix=other": {0, "cluster C"},
	} {
		out, err := runHere(t, nil, append(strings.Fields("status "+args), store...)...)
		if err != nil {
			out += err.Error()
		}
		for words := range strings.SplitSeq(want.says, "|") {
			if exitStatus(err) != want.status || !strings.Contains(strings.Join(strings.Fields(out), " "), words) {
				t.Errorf("status %s: exit status %d, want %d and %q:\n%s", args, exitStatus(err), want.status, words, out)
			}
		}
	}
	out, err := runHere(t, nil, append([]string{"status", "--json", "--cluster", "D"}, store...)...)
	must(t, err)
	var read overview.Report
	must(t, json.Unmarshal([]byte(out), &read))
	if len(read.Clusters) != 1 || read.Clusters[0].Totals.Saved != 70<<30 {
		t.Errorf("got %s", out)
	}
	for _, flag := range []string{"--cluster=C", "--config=/dev/null", "--store-prefix=p"} {
		if _, err := runHere(t, nil, "status", flag, "/var/lib/kafka"); exitStatus(err) != 2 || !strings.Contains(err.Error(), "needs --from") {
			t.Errorf("%s without --from: %v", flag, err)
		}
	}
}

// The advice for a cluster depends on whether one of its mounts is running.
func TestStatusOfALostCluster(t *testing.T) {
	for _, running := range []bool{false, true} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, time.Hour)
		sizes := summary.Sizes{DiskSize: 100 << 30, Local: 1 << 30, Stored: 1 << 30}
		must(t, summary.Write(t.Context(), bucket.Plain(b), catalogtest.Prefix, r.Name, &summary.Summary{VolumeID: r.Owner.Volume, Epoch: r.Owner.Epoch, Sizes: sizes}))
		if running {
			b.Replica("b", 2, 0)
		}
		read, err := overview.Read(t.Context(), bucket.Plain(b), catalogtest.Prefix)
		must(t, err)

		var out strings.Builder
		must(t, report.Clusters(&out, read, "the store", false))
		text := strings.Join(strings.Fields(out.String()), " ")
		advisesAttach := strings.Contains(text, "tierfs attach --from STORE --cluster C")
		countsDeadDisks := strings.Contains(text, "unknown used") || strings.Contains(text, "log size")
		if advisesAttach == running || countsDeadDisks || !strings.Contains(text, "store about 1.0 GiB") {
			t.Errorf("running is %t:\n%s", running, &out)
		}
	}
}

// No text from the store can control the terminal, or add a line.
func TestClusterStatusEscapesControlCharacters(t *testing.T) {
	const text = "x\x1b[2J\u009b\r\nOK\t"
	store := storeWithSummary(t, summary.Summary{
		Cluster: text, Node: text, Host: text, Version: text, Backup: text, Cost: &status.Cost{Currency: text},
		Problems: []status.Problem{{Code: text, Severity: text, Problem: text, Fix: text, Detail: text}},
		Brokers:  []summary.Broker{{Node: text + "1", Host: text}, {Node: text + "2"}},
	})
	out, err := runHere(t, nil, append([]string{"status"}, store...)...)
	if err != nil || strings.ContainsFunc(out, func(r rune) bool { return r != '\n' && unicode.IsControl(r) }) || strings.Contains(out, "\nOK") {
		t.Errorf("%v: %q", err, out)
	}
}

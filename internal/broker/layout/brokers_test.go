package layout_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// samples has, for each broker, a minimal data directory that identifies the broker, and a tiered
// partition in it.
var samples = map[layout.Kind]struct {
	names     tree
	partition string
}{
	layout.Kafka:   {tree{"": {"meta.properties", "orders-0"}, "orders-0": {aLog}}, "orders-0"},
	layout.Iggy:    {tree{"": {"streams"}, "streams": {"0"}}, "streams/0/topics/0/partitions/0"},
	layout.Generic: {tree{"": {"shard"}, "shard": {aLog}}, "shard"},
}

// Each broker's description is complete and consistent.
func TestEveryBroker(t *testing.T) {
	for _, b := range layout.Brokers() {
		t.Run(string(b.Kind()), func(t *testing.T) {
			if b.Name() == "" || b.Format().String() == "unknown format" {
				t.Errorf("name %q, format %s", b.Name(), b.Format())
			}
			if index := b.IndexSuffix(); index != "" && !slices.Contains(b.SidecarSuffixes(), index) {
				t.Errorf("the index %s is not among the sidecar files of a segment: %q", index, b.SidecarSuffixes())
			}
			if index := b.IndexSuffix(); index != "" && index != ".index" {
				t.Errorf("`tierfs check` looks for .index files (source.IndexSuffix in internal/recovery/check), not for %s", index)
			}
			sample, ok := samples[b.Kind()]
			if !ok {
				t.Fatal("samples has no data directory of this broker")
			}
			if got, ok := layout.Detect(sample.names.names); !ok || got != b.Kind() {
				t.Errorf("its data directory is taken for one of %q, %v", got, ok)
			}
			if p, reason := b.Classify(sample.partition); p.Topic == "" || reason != "" {
				t.Errorf("%s: %+v, %q", sample.partition, p, reason)
			}
			if b.Kind() == layout.Generic {
				return
			}
			if root, ok := b.RootOf("/data/" + sample.partition); !ok || root != "/data" {
				t.Errorf("%s is taken for a part of %q, %v", sample.partition, root, ok)
			}
			if len(b.Contents()) == 0 || b.RootSetting() == "" {
				t.Errorf("operators are not told what its data directory contains (%q), or which setting names it (%q)", b.Contents(), b.RootSetting())
			}
		})
	}
}

// Each Broker that is declared is in the list, and the guide for operators has it.
func TestEveryBrokerIsListed(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := 0
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		declared += len(regexp.MustCompile(`(?m)^var \w+ = Broker\{`).FindAll(text, -1))
	}
	if n := len(layout.Brokers()); declared != n {
		t.Errorf("%d brokers are declared, %d are in the list brokers", declared, n)
	}
	guide, err := os.ReadFile("../../../docs/install.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range layout.Brokers() {
		if want := "`" + b.RootSetting() + "` of " + b.Name(); b.Kind() != layout.Generic && !strings.Contains(string(guide), want) {
			t.Errorf("docs/install.md does not name the source: %s", want)
		}
	}
}

// The owner object gets the broker's identity, if the broker stores it in a file.
func TestDescribeBroker(t *testing.T) {
	root := files{"meta.properties": "cluster.id = NEW \n# cluster.id=OLD\nversion:1\nnode.id=1\nnote=was node.id=2\n"}
	if got := kafka.DescribeBroker(root.read); got != "cluster.id=NEW node.id=1 version=1" {
		t.Errorf("%q", got)
	}
	if got := kafka.DescribeBroker(files{}.read); got != "" {
		t.Errorf("without a file: %q", got)
	}
}

// Paths inside a data directory are recognized, so that an operator cannot mount only a part of
// one.
func TestRootOf(t *testing.T) {
	for _, c := range []struct {
		kind       layout.Kind
		path, want string // want is empty for a path that is no part
	}{
		{layout.Kafka, "/data/orders-0", "/data"},
		{layout.Kafka, "/data/orders-0.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-delete", "/data"},
		{layout.Kafka, "/data/orders", ""},
		{layout.Kafka, "/", ""},
		{layout.Iggy, "/data/streams/1", "/data"},
		{layout.Iggy, "/data/streams/1/topics", "/data"},
		{layout.Iggy, "/data/streams/1/topics/2/partitions/3.fenced.4", "/data"},
		{layout.Iggy, "/data/streams", ""},
		{layout.Iggy, "/data/streams/one", ""},
		{layout.Generic, "/data/shard", ""},
	} {
		b, err := layout.Find(c.kind, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if root, ok := b.RootOf(c.path); ok != (c.want != "") || (ok && root != c.want) {
			t.Errorf("%s, %s: %q, %v", c.kind, c.path, root, ok)
		}
	}
}

//go:build ci

package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// newClusterWorld returns a world whose broker belongs to a cluster and therefore shares its
// objects. It has orders-0, and further partitions with the same segments.
func newClusterWorld(t *testing.T, node int, further ...string) *world {
	t.Helper()
	w := newWorld(t, 4)
	w.write("meta.properties", fmt.Appendf(nil, "version=1\ncluster.id=cluster\nnode.id=%d\n", node))
	w.write("orders-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	w.write("orders-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
	checkpoint := fmt.Sprintf("0\n%d\norders 0 1000000\n", 1+len(further))
	for _, name := range further {
		if err := os.CopyFS(filepath.Join(w.backingDir, name), os.DirFS(filepath.Join(w.backingDir, "orders-0"))); err != nil {
			t.Fatal(err)
		}
		dash := strings.LastIndexByte(name, '-')
		checkpoint += fmt.Sprintf("%s %s 1000000\n", name[:dash], name[dash+1:])
	}
	w.write("recovery-point-offset-checkpoint", []byte(checkpoint))
	w.write("replication-offset-checkpoint", []byte(checkpoint))
	return w
}

// mountWithManifests leaves a running mount whose sealed segments and manifests are all in the store.
func (w *world) mountWithManifests() {
	w.t.Helper()
	w.mount()
	w.must("evict", "--all", w.backingDir)
}

// TestSeed checks that a pattern, a partition number, a plan and names each seed exactly the
// partitions that they select, and which selections fail.
func TestSeed(t *testing.T) {
	others := []string{"clicks-0", "clicks-1", "orders-1", "orders-10", "orders-eu-0", "orders-eu-1", "views-0", "views-1"}
	from, w := newClusterWorld(t, 1, others...), newClusterWorld(t, 2)
	from.mountWithManifests()
	w.store = from.store
	w.mount()
	lock, err := os.Create(filepath.Join(w.backingDir, ".lock")) // a running broker keeps it open
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	plan := filepath.Join(t.TempDir(), "plan.json")
	err = os.WriteFile(plan, []byte(`{"partitions":[{"topic":"views","partition":0,"replicas":[2]},{"topic":"views","partition":1,"replicas":[2]},`+
		`{"topic":"clicks","partition":1,"replicas":[2]}]}`), 0o600)
	if err != nil {
		t.Fatal(err)
	}

	const first = "/00000000000000000000.log"
	var seeded []string
	for _, step := range []struct {
		args   []string
		code   int
		says   string
		plants []string
	}{
		{[]string{"--topic", "*", "--dry-run"}, 0, "views-1", nil},
		{[]string{"--topic", "views", "--partition", "1", "--dry-run"}, 0, "would seed 1 partition\n", nil},
		{[]string{"--topic", "views", "--topic", "c*", "--dry-run"}, 0, "would seed 4 partitions\n", nil},
		{[]string{"--topic", "views", "--topic", "clikcs", "--dry-run"}, 1, `matches --topic "clikcs"`, nil},
		{[]string{"--reassignment", plan, "--topic", "views", "--topic", "clicks", "--dry-run"}, 0, "would seed 3 partitions\n", nil},
		{[]string{"--reassignment", plan, "--topic", "views", "--topic", "orders"}, 1, `matches --topic "orders"`, nil},
		{[]string{"--topic", "*", "--limit", "7"}, 1, "matches 8 partitions", nil},
		{[]string{"--topic", "*", "--limit", "8", "--dry-run"}, 0, "views-1", nil},
		{[]string{"--topic", "ordrs*"}, 1, `matches --topic "ordrs*"`, nil},
		{[]string{"--topic", "orders", "--partition", "7"}, 1, `matches --topic "orders" --partition 7`, nil},
		{[]string{"--topic", "orders", "--partition", "0"}, 0, "already on the broker: orders-0\n", nil},
		{[]string{"--topic", "orders*", "--partition", "1"}, 0, "next:", []string{"orders-1", "orders-eu-1"}},
		{[]string{"--topic", "orders"}, 0, "already on the broker: orders-0, orders-1\n", []string{"orders-10"}},
		{[]string{"--reassignment", plan, "--topic", "orders*"}, 1, "no partition that the plan assigns to broker 2 matches", nil},
		{[]string{"--reassignment", plan, "--topic", "v*", "--partition", "1"}, 0, "next:", []string{"views-1"}},
		{[]string{"clicks-0", "orders-eu-0"}, 0, "seeded 2 partitions\nnext:", []string{"clicks-0", "orders-eu-0"}},
		{[]string{"clicks-0", "clicks-1", "none-0"}, 1, "2 of 3 partitions", []string{"clicks-1"}},
	} {
		r := w.run(append([]string{"seed", w.backingDir}, step.args...)...)
		if r.code != step.code || !strings.Contains(r.stdout+r.stderr, step.says) {
			t.Fatalf("%q: got %+v, want status %d and %q", step.args, r, step.code, step.says)
		}
		seeded = append(seeded, step.plants...)
		for _, name := range others {
			got, err := os.ReadFile(filepath.Join(w.backingDir, name+first))
			if want := slices.Contains(seeded, name); want != (err == nil) || (want && !bytes.Equal(got, from.logs["orders-0"+first])) {
				t.Fatalf("%q: %s has %d bytes, %v; planted should be %q", step.args, name, len(got), err, seeded)
			}
		}
	}
}

// TestSeedUsage checks that a command line that selects no partitions, or selects them in two
// ways, is refused before tierfs looks for a mount.
func TestSeedUsage(t *testing.T) {
	for args, want := range map[string]string{
		"":                              "select the partitions",
		"--limit 5 orders-0":            "--limit",
		"--partition 0":                 "select the partitions",
		"--topic orders orders-0":       "either",
		"--partition 0 orders-0":        "either",
		"--reassignment plan orders-0":  "either",
		"--topic orders --partition -1": "--partition",
	} {
		_, err := runHere(t, nil, append([]string{"seed", t.TempDir()}, strings.Fields(args)...)...)
		if exitStatus(err) != 2 || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", args, err)
		}
	}
}

//go:build ci

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
)

// wantDrill runs `tierfs check` with and without --json, and requires an exit status and some words.
func wantDrill(t *testing.T, args string, status int, words ...string) {
	t.Helper()
	command := append([]string{"check"}, strings.Fields(args)...)
	out, err := runHere(t, nil, command...)
	if err != nil {
		out += err.Error()
	}
	for _, word := range words {
		if exitStatus(err) != status || !strings.Contains(out, word) {
			t.Errorf("check %s: exit status %d, want %d and %q in:\n%s", args, exitStatus(err), status, word, out)
		}
	}
	if status == 2 {
		return
	}
	out, err = runHere(t, nil, append(command, "--json")...)
	var r drill.Report
	if json.Unmarshal([]byte(out), &r) != nil || exitStatus(err) != status || r.OK != (status == 0) || r.OK != (r.Error == "") {
		t.Errorf("check %s --json: %v, want the exit status %d:\n%s", args, err, status, out)
	}
}

func onlyMatch(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) != 1 {
		t.Fatalf("%s matches %q: %v", pattern, found, err)
	}
	return found[0]
}

func flipMiddleByte(t *testing.T, name string) {
	t.Helper()
	content, err := os.ReadFile(name)
	must(t, err)
	content[len(content)/2] ^= 1
	must(t, os.WriteFile(name, content, 0o600))
}

// The sample of 0.3.0 is compressed and encrypted. Its cluster c has the topic t, with a tail and a
// saved state. Its cluster d has attached t as u, and has no backup.
func TestDrillOfTheReleasedSample(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("tar", "--xattrs", "-xzf", "../../integration/compat/testdata/sample-4cca2ff.tar.gz", "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	bucket := filepath.Join(dir, "bucket")
	other := filepath.Join(dir, "other.key")
	_, err := runHere(t, nil, "keys", "new", other)
	must(t, err)
	from := "--from fs:" + bucket
	withKey := from + " --encryption-identity-file " + filepath.Join(dir, "identity.key")

	before := fileStates(t, bucket)
	for _, depth := range []string{"", " --deep"} {
		wantDrill(t, withKey+depth+" --topic t", 0, "cluster c: settings, group offsets and ACLs were saved", "ok: 1 topic")
		wantDrill(t, withKey+depth, 1, "t      attachable", "u      attachable", "cluster d: an attach would be incomplete")
	}
	wantDrill(t, withKey+" --topic t --topic u", 1, "t      attachable", "u      attachable")
	wantDrill(t, withKey+" --topic x", 1, `no topic to attach matches "x"`)
	wantDrill(t, from, 1, "the settings name no identity")
	wantDrill(t, from+" --encryption-identity-file "+other, 1, "identity")
	wantDrill(t, from+" --encryption-identity-file "+other+".typo", 1, ".typo")
	wantDrill(t, from+" --store-prefix other", 1, "check the bucket and the prefix")
	if diff := cmp.Diff(before, fileStates(t, bucket)); diff != "" {
		t.Errorf("the drill has changed the store:\n%s", diff)
	}

	segment := onlyMatch(t, bucket+"/tierfs/_shared/c/t-0/00000000000000000040-*/*.log")
	flipMiddleByte(t, segment)
	wantDrill(t, withKey+" --deep", 1, "failed: t: t-0: offsets 40 to 79", "which attach would reference", "failed: u")
}

// The drill of a real volume has the exit status of `attach --dry-run`, but only --deep finds a flipped
// byte.
func TestDrillOfAMount(t *testing.T) {
	w := newClusterWorld(t, 1)
	w.mountWithManifests()
	from := "--from fs:" + w.store
	target := fakekafka.Start(t, "target", nil)
	agrees := func(status int, words ...string) {
		t.Helper()
		wantDrill(t, from, status, words...)
		out, err := runHere(t, nil, "attach", "--from", "fs:"+w.store, "--bootstrap-server", target, "--dry-run")
		if exitStatus(err) != status {
			t.Errorf("attach: %v, want the exit status %d:\n%s", err, status, out)
		}
	}
	agrees(1, "the store has no saved cluster state")

	store, err := dirstore.Open(w.store)
	must(t, err)
	defer store.Close()
	volume := filepath.Base(filepath.Dir(onlyMatch(t, w.store+"/tierfs/*/owner")))
	orders := clusterstate.Topic{Name: "orders", ID: "AAAAAAAAAAAAAAAAAAAAAQ", Partitions: 1, Replicas: 1, Effective: map[string]string{"retention.ms": "-1"}}
	state := &clusterstate.State{Cluster: "cluster", Captured: time.Now(), Topics: []clusterstate.Topic{orders}}
	must(t, clusterstate.Write(t.Context(), bucket.Plain(store), "tierfs", volume, state))
	agrees(0, "orders  attachable", "not checked: the target cluster; the checksums")
	wantDrill(t, from+" --deep", 0, "ok: 1 topic")
	w.stop()

	segment := onlyMatch(t, w.store+"/tierfs/_shared/cluster/orders-0/00000000000000000040-*/*.log")
	flipMiddleByte(t, segment)
	wantDrill(t, from, 0, "ok: 1 topic")
	wantDrill(t, from+" --deep", 1, "orders  failed", filepath.Base(segment))
	must(t, os.Remove(segment))
	agrees(1, "offsets 40 to 79 are missing")
}

func TestDrillOfNoStore(t *testing.T) {
	empty := t.TempDir()
	wantDrill(t, "--from fs:"+empty, 1, "has no volume under the prefix")
	wantDrill(t, "--from fs:"+empty+"/typo", 1, "correct the path")
	wantDrill(t, "--from s4://bucket", 2, "s4")
	for _, flag := range []string{"--all", "--repair", "--take-ownership", "--layout=kafka", "--store-share=off"} {
		name, _, _ := strings.Cut(flag, "=")
		wantDrill(t, "--from fs:"+empty+" "+flag, 2, name+" cannot be used")
	}
	wantDrill(t, "--from fs:"+empty+" --cache-size=1GiB", 2, "that setting has no effect on `tierfs check`")
	for _, args := range []string{"", "--store fs:" + empty, "--from fs:" + empty + " " + empty} {
		wantDrill(t, args+" --topic orders", 2, "--topic and --cluster need --from STORE without DIR")
	}
	if entries, err := os.ReadDir(empty); err != nil || len(entries) > 0 {
		t.Errorf("the store has %v: %v", entries, err)
	}
}

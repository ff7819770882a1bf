//go:build nightly

package readbucket

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// Java's producer gives up at once, and its consumer detects that an election has replaced records.
func TestServeUncleanElection(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"assign", "pattern"} {
		t.Run(mode, func(t *testing.T) { testUncleanElection(t, mode) })
	}
}

func testUncleanElection(t *testing.T, mode string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	store, err := dirstore.Open(dir)
	must(err)
	defer store.Close()

	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0")
	l.Epochs = [][2]uint64{{3, 0}} // above the lower bound that a pattern subscriber gets first
	l.Tail(0, 10, 20)
	publish := func() {
		index, _ := r.Backup()
		put := func(key string) {
			content, _ := b.Bytes(key)
			must(storetest.ErrOf(store.Put(t.Context(), key, objstore.BytesBody(content), objstore.PutOptions{})))
		}
		for _, key := range b.Keys() {
			if key != index {
				put(key)
			}
		}
		put(index)
	}
	publish()
	server := startServer(t, exec.Command(fixture.Binary, "serve", "--from", "fs:"+dir+"?prefix="+catalogtest.Prefix, "--listen", "127.0.0.1:0", "--poll-interval", "100ms"), t.TempDir())

	classes := t.TempDir()
	must(fixture.Install.Compile(t.Context(), classes, "testdata/Election.java"))
	output, err := child.NewOutput(classes + "/output")
	must(err)
	defer output.Close()
	cmd := fixture.Install.Program(classes, "Election")
	cmd.Args, cmd.Stdout, cmd.Stderr = append(cmd.Args, server.Address, mode), output, output
	java, err := child.Start(cmd)
	must(err)
	defer java.Kill()

	must(output.Await(t.Context(), java, 0, "read offset 19"))
	l.Epochs, l.Pieces = [][2]uint64{{3, 0}, {4, 10}}, l.Pieces[:1]
	l.Tail(10, 30)
	publish()
	must(output.Await(t.Context(), java, 0, "truncated at offset 10"))
	<-java.Done()

	if text := output.Text(); strings.Contains(text, "read offset 20") || !strings.Contains(text, "refused with ClusterAuthorizationException") {
		t.Errorf("the program has printed\n%s", text)
	}
}

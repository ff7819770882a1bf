//go:build ci

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/fakeamazon"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
)

// The README's settings work on Amazon S3 with an empty environment, like that of a systemd unit, and
// with the minimum permissions. The test has only a loopback interface.
func TestQuickStartWithoutEnvironment(t *testing.T) {
	if os.Getenv(inOwnNetwork) == "" {
		rerunInOwnNetwork(t, "")
		return
	}
	enableLoopback(t)
	amazon := fakeamazon.Start(t, "eu-west-1")
	amazon.Bucket.Allow("s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject")

	readme, err := os.ReadFile("../../README.md")
	must(t, err)
	settings := regexp.MustCompile(`(?s)tierfs\.toml <<END(.*?\n)END\n`).FindStringSubmatch(string(readme))[1]
	settings = strings.NewReplacer("my-bucket", s3test.Bucket, "kafka-1:9092,kafka-2:9092", fakekafka.Start(t, "cluster", nil)).Replace(settings)
	settings += fmt.Sprintf("store.s3.access_key = 'a'\nstore.s3.secret_key = 's'\nstore.proxy = %q\nstore.ca_file = %q\n", amazon.Proxy, amazon.CAFile)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	must(t, os.WriteFile(file, []byte(settings), 0o600))

	w := newWorld(t, 3)
	for _, args := range [][]string{{"probe"}, {"doctor", w.backingDir}} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], append(args, "--config", file)...)
		cmd.Env = []string{asProgram + "=1"}
		out, err := cmd.CombinedOutput()
		if err != nil || !regexp.MustCompile(`(?s)not checked.*replication.*s3:GetReplicationConfiguration`).Match(out) {
			t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}

	mount := w.command()
	mount.cmd.Args = []string{mount.cmd.Path, "mount", "--config", file, w.backingDir}
	mount.cmd.Env = []string{mount.mark}
	w.launch(mount).await(t, "scanned all directories", 1)
	w.must("evict", "--all", w.backingDir)
	w.readBack()
	if keys := amazon.Bucket.Keys(); !strings.Contains(fmt.Sprint(keys), ".log") {
		t.Errorf("the bucket has no segment: %q", keys)
	}
}

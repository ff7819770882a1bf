//go:build ci

package main

import (
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/fakedns"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// inOwnNetwork is set in the environment of a test that has only a loopback interface.
const inOwnNetwork = "TIERFS_TEST_IN_OWN_NETWORK"

// rerunInOwnNetwork runs t again in a network namespace, with its own /etc/resolv.conf.
func rerunInOwnNetwork(t *testing.T, resolvConf string) {
	file := filepath.Join(t.TempDir(), "resolv.conf")
	must(t, os.WriteFile(file, []byte(resolvConf), 0o644))

	const script = `mount --bind "$0" /etc/resolv.conf && exec "$@"`
	cmd := serial.Unshare(t.Context(), "", "unshare", "--net", "sh", "-c", script, file, os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$") // testrules: it unshares only the network
	cmd.Env = []string{inOwnNetwork + "=1", "PATH=" + os.Getenv("PATH"), "TMPDIR=" + os.TempDir()}
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("%v:\n%s", err, out)
	}
	t.Logf("%s", out)
}

// enableLoopback brings up the interface of a new network namespace.
func enableLoopback(t *testing.T) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	must(t, err)
	defer unix.Close(fd)

	request, err := unix.NewIfreq("lo")
	must(t, err)
	request.SetUint16(unix.IFF_UP)
	must(t, unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request))
}

// The first name server is silent, and each name is tried with three search domains, as in a pod.
func TestSilentFirstNameServer(t *testing.T) {
	if os.Getenv(inOwnNetwork) == "" {
		rerunInOwnNetwork(t, "nameserver 127.0.0.53\nnameserver 127.0.0.54\nsearch a.test b.test c.test\noptions ndots:5\n")
		return
	}
	enableLoopback(t)
	fakedns.Start(t, "127.0.0.53:53", "server.test").Drop(math.MaxInt)
	fakedns.Start(t, "127.0.0.54:53", "server.test", "127.0.0.1")
	named := func(address string) string { return strings.Replace(address, "127.0.0.1", "server.test", 1) }

	google := gcstest.Start(t)
	azure := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("x-ms-error-code", "ContainerNotFound")
		w.WriteHeader(http.StatusNotFound)
	}))
	t.Cleanup(azure.Close)

	for name, c := range map[string]struct{ args, settings, want string }{
		"s3": {"probe s3://" + s3test.Bucket, "TIERFS_STORE_S3_ENDPOINT=" + named(s3test.StartMemory(t, s3test.Kind{}).URL) +
			" TIERFS_STORE_S3_ACCESS_KEY=" + s3test.AccessKey + " TIERFS_STORE_S3_SECRET_KEY=" + s3test.SecretKey, "enforces checksums"},
		"gcs": {"probe gs://" + google.Bucket(nil), "TIERFS_STORE_GCS_ENDPOINT=" + named(google.Endpoint), "enforces checksums"},
		"azure": {"probe az://account/container", "TIERFS_STORE_AZURE_ENDPOINT=" + named(azure.URL) +
			" TIERFS_STORE_AZURE_ACCOUNT_KEY=a2V5", "there is no such container"},
		"kafka": {"doctor", "TIERFS_KAFKA_BOOTSTRAP_SERVERS=" + named(fakekafka.Start(t, "cluster", nil)), " responds"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), os.Args[0], strings.Fields(c.args)...)
			// A release is built without cgo, and so always has Go's resolver.
			cmd.Env = append(strings.Fields(c.settings), asProgram+"=1", "GODEBUG=netdns=go")
			out, err := cmd.CombinedOutput()
			if !strings.Contains(string(out), c.want) {
				t.Errorf("no %q (%v):\n%s", c.want, err, out)
			}
		})
	}
}

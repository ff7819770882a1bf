//go:build kubernetes

package kubernetes

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const chart = "../../packaging/helm/tierfs"

func TestMain(m *testing.M) {
	if host, _ := os.Hostname(); host != "node-0" || os.Getenv("STATE") == "" {
		fmt.Fprintln(os.Stderr, "these tests run only on the test cluster; use `make test-kubernetes`")
		os.Exit(2)
	}
	os.Exit(m.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// try runs a command, and returns its standard output.
func try(stdin string, args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%q: %w\n%s%s", args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := try("", args...)
	check(t, err)
	return out
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	check(t, err)
	return string(b)
}

// namespace is a Kubernetes namespace with a release of the chart, an S3 server and a directory.
type namespace struct {
	t         *testing.T
	name, dir string
	endpoint  string
	stopStore func()
}

func newNamespace(t *testing.T, port int, values ...string) *namespace {
	n := &namespace{t: t, name: "test-" + strings.ToLower(rand.Text()[:6]), endpoint: fmt.Sprint("10.96.0.1:", port)}
	n.dir = filepath.Join(os.Getenv("STATE"), n.name)
	check(t, os.MkdirAll(n.dir+"/s3/kafka", 0o755))
	n.kubectl("create", "namespace", n.name)
	n.useKey("first-secret")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := try("", "sh", "-c", `kubectl -n $0 get pods; kubectl -n $0 get events | tail -n 12; tail -n 15 /var/log/pods/$0_*/*/*`, n.name)
			t.Log(out)
		}
		_, _ = n.try("", "delete", "statefulsets,pods", "--all", "--wait=false")
		_, _ = try("", "helm", "uninstall", "-n", n.name, "tierfs")
		n.stopStore()
	})
	n.helm(append(values, "store=s3://kafka/tierfs", "credentialsSecret=tierfs-credentials", "settings.store.s3.endpoint=http://"+n.endpoint,
		"settings.housekeeping.manifest_upload_interval=1 s", "settings.backup.enabled=true", "settings.backup.interval=2 s")...)
	return n
}

// useKey restarts the S3 server with another secret key, and puts that key into the Secret.
func (n *namespace) useKey(key string) {
	if n.stopStore != nil {
		n.stopStore()
	}
	server := exec.Command("../../build/versitygw", n.dir+"/s3", n.endpoint, "us-east-1", "access", key)
	check(n.t, server.Start())
	n.stopStore = func() { _, _ = server.Process.Kill(), server.Wait() }
	n.apply(`{apiVersion: v1, kind: Secret, metadata: {name: tierfs-credentials}, stringData: {AWS_ACCESS_KEY_ID: access, AWS_SECRET_ACCESS_KEY: ` + key + `}}`)
}

func (n *namespace) helm(values ...string) {
	n.t.Helper()
	run(n.t, "helm", "upgrade", "--install", "--reuse-values", "-n", n.name, "tierfs", chart, "--set", strings.Join(values, ","))
}

func (n *namespace) try(stdin string, args ...string) (string, error) {
	return try(stdin, append([]string{"kubectl", "-n", n.name}, args...)...)
}

func (n *namespace) kubectl(args ...string) string {
	n.t.Helper()
	out, err := n.try("", args...)
	check(n.t, err)
	return out
}

func (n *namespace) apply(manifest string) {
	n.t.Helper()
	_, err := n.try("---\n"+manifest, "apply", "-f", "-")
	check(n.t, err)
}

// admit returns a pod as the API server would store it.
func (n *namespace) admit(pod string) (string, error) {
	return n.try("---\n"+pod, "create", "--dry-run=server", "-o", "yaml", "-f", "-")
}

// awaitPolicy waits until the admission of a pod has the text in its result or its error.
func (n *namespace) awaitPolicy(pod, text string) {
	n.t.Helper()
	var last string
	err := wait.Until(n.t.Context(), func() (bool, error) {
		last = fmt.Sprintln(n.admit(pod))
		return strings.Contains(last, text), nil
	})
	if err != nil {
		n.t.Fatalf("no %q in %s", text, last)
	}
}

func (n *namespace) field(pod, path string) string {
	out, _ := n.try("", "get", "pod", pod, "-o", "jsonpath="+path)
	return out
}

func (n *namespace) containerID(pod, container string) string {
	id := n.field(pod, fmt.Sprintf(`{.status.initContainerStatuses[?(@.name==%q)].containerID}{.status.containerStatuses[?(@.name==%[1]q)].containerID}`, container))
	return strings.TrimPrefix(id, "containerd://")
}

func (n *namespace) signal(pod, container, signal string) {
	n.t.Helper()
	run(n.t, "ctr", "-n", "k8s.io", "tasks", "kill", "--all", "-s", signal, n.containerID(pod, container))
}

func (n *namespace) awaitReady(pod string) {
	n.t.Helper()
	n.kubectl("wait", "--for=create", "--for=condition=Ready", "--timeout", wait.Timeout().String(), "pod/"+pod)
}

// tierfs runs a command in a pod's first tierfs container.
func (n *namespace) tierfs(pod, stdin string, args ...string) string {
	n.t.Helper()
	out, err := n.try(stdin, append([]string{"exec", "-i", pod, "-c", "tierfs", "--", "tierfs"}, args...)...)
	check(n.t, err)
	return out
}

// awaitEnd waits until the pods are gone, and the node has no tierfs mount on their volumes.
func (n *namespace) awaitEnd() {
	n.t.Helper()
	n.kubectl("wait", "--for=delete", "--timeout", wait.Timeout().String(), "pods", "--all")
	wait.Eventually(n.t, "the node has no mount", func() bool { return mountsNamed(n.t, n.name) == 0 })
}

// mountsNamed counts the tierfs mounts whose path contains the name, also those in the kubelet's directory.
func mountsNamed(t *testing.T, name string) (count int) {
	mounts, err := mountinfo.Mounts()
	check(t, err)
	for _, m := range mounts {
		if m.Type == mountinfo.FSType && strings.Contains(m.Point, name) {
			count++
		}
	}
	return count
}

// claim creates a local persistent volume on a new directory, and a claim for it.
func (n *namespace) claim(name string) (dir string) {
	volume := n.name + "-" + strings.ToLower(rand.Text()[:6])
	dir = filepath.Join(n.dir, volume)
	check(n.t, os.Mkdir(dir, 0o755))
	const size = `accessModes: [ReadWriteOnce], storageClassName: ""`
	n.apply(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %[1]s}, spec: {%[2]s, capacity: {storage: 100Gi}, local: {path: %[3]q},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %[4]s}, spec: {%[2]s, volumeName: %[1]s, resources: {requests: {storage: 100Gi}}}}`,
		volume, size, dir, name))
	return dir
}

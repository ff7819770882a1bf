//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestStatefulSet runs the manifests in packaging/kubernetes, and the runbooks of the manual.
func TestStatefulSet(t *testing.T) {
	t.Parallel()
	const pod = "kafka-0"
	n := newNamespace(t, 7003, "settings.kafka.bootstrap_servers=localhost:9092")
	dir := n.claim("data-kafka-0")
	n.apply(read(t, "../../packaging/kubernetes/statefulset.yaml"))
	n.awaitReady(pod)
	orders := newTopic(t, n.ip(pod))
	n.evict(pod)
	orders.verify(n.ip(pod), "orders")

	volume := n.status(pod).VolumeName
	n.kubectl("scale", "statefulset/kafka", "--replicas=0")
	n.awaitEnd()
	n.kubectl("delete", "pvc", "data-kafka-0")
	check(t, os.Rename(dir+"/metadata", n.claim("data-kafka-0")+"/metadata")) // a real cluster has other controllers
	n.apply(strings.Replace(read(t, "../../packaging/kubernetes/restore.yaml"), "VOLUME", volume, 1))
	n.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "--timeout", wait.Timeout().String(), "pod/tierfs-restore")
	n.kubectl("delete", "pod", "tierfs-restore")
	n.kubectl("scale", "statefulset/kafka", "--replicas=1")
	n.awaitReady(pod)
	orders.verify(n.ip(pod), "orders")
	t.Log("the records are right after a restore")

	n.attachCopy(pod, "tierfs", "/volume/log")
	orders.verify(n.ip(pod), "copy")
	t.Log("the records are right after an attach")

	verify := func(after string) {
		t.Helper()
		n.awaitReady(pod)
		orders.verify(n.ip(pod), "orders")
		t.Log("the records are right after", after)
	}
	n.killTierfs(pod, "tierfs", verify)
	n.killWhileEnding(pod, "tierfs")
	verify("a kill at the end of the pod")
	n.kubectl("delete", "pod", pod, "--force", "--grace-period=0")
	verify("a forced deletion")

	n.seedReplica(n.ip(pod))
	orders.write(n.ip(pod), 1500)
	verify("seeding a replica, and writes to it")
}

// attachCopy attaches the topic orders as copy. The container sees all of the log directories.
func (n *namespace) attachCopy(pod, container string, dirs ...string) {
	plan := n.tierfs(pod, "", "attach", "--from", "s3://kafka/tierfs", "--bootstrap-server", "localhost:9092", "--topic", "orders", "--rename", "orders=copy", "--generate")
	_, err := n.try(plan, append([]string{"exec", "-i", pod, "-c", container, "--", "tierfs", "attach", "--plan", "/dev/stdin"}, dirs...)...)
	check(n.t, err)
	n.tierfs(pod, plan, "attach", "--plan", "/dev/stdin", "--execute")
}

// seedReplica adds a broker in an annotated pod, and moves a partition to it after seeding it.
func (n *namespace) seedReplica(first string) {
	n.apply(fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: second, annotations: {tierfs/container: broker, tierfs/log-dirs: /data/log}},
spec: {enableServiceLinks: false, volumes: [{name: disk, emptyDir: {}}], containers: [{name: broker, image: "apache/kafka:4.4.0",
  readinessProbe: {tcpSocket: {port: 9092}, periodSeconds: 1}, volumeMounts: [{name: disk, mountPath: /data}],
  env: [{name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}, {name: KAFKA_NODE_ID, value: "1"}, {name: KAFKA_LOG_DIRS, value: /data/log},
    {name: KAFKA_PROCESS_ROLES, value: broker}, {name: KAFKA_LISTENERS, value: "PLAINTEXT://$(IP):9092"},
    {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}, {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: "0@%s:9093"}]}]}}`, first))
	n.awaitReady("second")
	n.t.Log(n.tierfs("second", `{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1]}]}`, "seed", "--reassignment", "/dev/stdin"))
	moveFirstPartition(n.t, first, 1)
	if n.status("second").Segments["remote"] == 0 {
		n.t.Error("the seeded replica has no remote segment")
	}
}

// TestCompose runs compose.yaml with Docker Compose against podman's Docker API.
func TestCompose(t *testing.T) {
	data, socket := filepath.Join(os.Getenv("STATE"), "compose"), "unix:///run/podman-test.sock"
	check(t, os.RemoveAll(data))
	check(t, os.Mkdir(data, 0o755))
	check(t, os.Chown(data, 1000, 1000))
	t.Setenv("KAFKA_DATA", data)
	t.Setenv("DOCKER_HOST", socket)
	t.Setenv("CONTAINERS_CONF", filepath.Join(t.TempDir(), "containers.conf"))
	check(t, os.WriteFile(os.Getenv("CONTAINERS_CONF"), []byte(podmanSettings), 0o600))
	for _, pattern := range []string{"tierfs-*", "apache-*", "versity-*"} {
		archives, err := filepath.Glob(filepath.Join(os.Getenv("STATE"), "images", pattern))
		check(t, err)
		run(t, "podman", "load", "-i", archives[0])
	}
	api := exec.Command("podman", "system", "service", "--time=0", socket)
	check(t, api.Start())
	compose := func(args ...string) []string {
		return append([]string{"docker-compose", "-f", "../../packaging/compose/compose.yaml"}, args...)
	}
	defer func() {
		if t.Failed() {
			t.Log(try("", "podman", "logs", "--tail=15", "kafka"))
			t.Log(try("", compose("logs", "--tail=15")...))
		}
		_, _ = try("", "podman", "rm", "--force", "--time=0", "--volumes", "kafka")
		_, _ = try("", compose("down", "--volumes", "--timeout=1")...)
		_, _ = api.Process.Kill(), api.Wait()
	}()
	wait.Eventually(t, "podman listens", func() bool { _, err := try("", compose("ps")...); return err == nil })
	run(t, compose("up", "--detach", "s3", "tierfs")...)
	wait.Eventually(t, "tierfs is healthy", func() bool { // without systemd, podman runs no health checks by itself
		_, err := try("", "podman", "healthcheck", "run", "compose-tierfs-1")
		return err == nil
	})
	startKafka(t, run(t, compose("config", "--format=json")...))
	if mountsNamed(t, data) != 1 {
		t.Fatal("the mount has not reached the host")
	}
	orders := newTopic(t, "127.0.0.1")
	wait.Eventually(t, "Kafka's segments are evicted", func() bool {
		out, _ := try("", "podman", "exec", "compose-tierfs-1", "tierfs", "evict", "--all", "--json")
		return strings.Contains(out, `"evicted"`) && !strings.Contains(out, `"evicted": 0`)
	})
	orders.verify("127.0.0.1", "orders")
	run(t, "podman", "stop", "kafka")
	run(t, compose("stop")...)
	if mountsNamed(t, data) > 0 {
		t.Error("the mount remains")
	}
}

// startKafka runs the service kafka of a Compose configuration. Compose cannot do that here: unlike
// Docker, the API of podman 4.3 binds a directory without the mounts that it already contains.
func startKafka(t *testing.T, configuration string) {
	var c struct {
		Services map[string]struct {
			Image       string
			Network     string `json:"network_mode"`
			Environment map[string]string
			Volumes     []struct {
				Source, Target string
				Bind           struct{ Propagation string }
			}
		}
	}
	check(t, json.Unmarshal([]byte(configuration), &c))
	kafka := c.Services["kafka"]
	args := []string{"podman", "run", "--detach", "--init", "--name=kafka", "--network", kafka.Network}
	for name, value := range kafka.Environment {
		args = append(args, "--env", name+"="+value)
	}
	for _, v := range kafka.Volumes {
		args = append(args, "--volume", v.Source+":"+v.Target+":"+v.Bind.Propagation)
	}
	run(t, append(args, kafka.Image)...)
}

const podmanSettings = `[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
`

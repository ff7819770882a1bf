//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	broker = "my-cluster-pool-0"
	inject = `tierfs/inject: "true"`
)

// strimziPod has the names, labels and paths of a Strimzi broker with JBOD. Its first volume is a
// claim, and its second a hostPath.
func (n *namespace) strimziPod(annotations string, user int) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod,
metadata: {name: %s, annotations: {%s}, labels: {strimzi.io/kind: Kafka, strimzi.io/broker-role: "true"}},
spec: {securityContext: {runAsUser: %d, runAsGroup: %[3]d, fsGroup: %[3]d},
  volumes: [{name: data-0, persistentVolumeClaim: {claimName: data-0}}, {name: data-1, hostPath: {path: %q}}],
  containers: [{name: kafka, image: "apache/kafka:4.4.0", readinessProbe: {tcpSocket: {port: 9092}, periodSeconds: 1},
    volumeMounts: [{name: data-0, mountPath: /var/lib/kafka/data-0}, {name: data-1, mountPath: /var/lib/kafka/data-1}],
    env: [{name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}, {name: KAFKA_NODE_ID, value: "0"},
      {name: KAFKA_LOG_DIRS, value: "/var/lib/kafka/data-0/kafka-log0,/var/lib/kafka/data-1/kafka-log0"},
      {name: KAFKA_METADATA_LOG_DIR, value: /var/lib/kafka/data-0/kafka-log0}, {name: KAFKA_PROCESS_ROLES, value: "broker,controller"},
      {name: KAFKA_LISTENERS, value: "PLAINTEXT://:9092,CONTROLLER://:9093"}, {name: KAFKA_ADVERTISED_LISTENERS, value: "PLAINTEXT://$(IP):9092"},
      {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}, {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: "0@localhost:9093"}]}]}}`,
		broker, annotations, user, n.dir+"/data-1")
}

func (n *namespace) ip(pod string) string { return n.field(pod, "{.status.podIP}") }

func (n *namespace) status(pod string) (s status.Status) {
	n.t.Helper()
	check(n.t, json.Unmarshal([]byte(n.tierfs(pod, "", "status", "--json")), &s))
	return s
}

func (n *namespace) evict(pod string) {
	n.t.Helper()
	wait.Eventually(n.t, "segments are evicted", func() bool {
		_, _ = n.try("", "exec", pod, "-c", "tierfs", "--", "tierfs", "evict", "--all")
		return n.status(pod).Segments["remote"] > 0
	})
}

// TestStrimzi takes one broker through its life. Each step starts where the last one ended.
func TestStrimzi(t *testing.T) {
	t.Parallel()
	n := newNamespace(t, 7002, "metrics.enabled=true", "terminationGracePeriodSeconds=30", "settings.kafka.bootstrap_servers=localhost:9092")
	n.claim("data-0")
	check(t, os.Mkdir(n.dir+"/data-1", 0o755))
	check(t, os.Chown(n.dir+"/data-1", 1001, 1001))
	n.awaitPolicy(n.strimziPod(inject, 1001), "tierfs-release")
	n.apply(n.strimziPod(inject, 1001))
	n.awaitReady(broker)
	orders := newTopic(t, n.ip(broker))
	verify := func(after string) {
		t.Helper()
		n.awaitReady(broker)
		orders.verify(n.ip(broker), "orders")
		t.Log("the records are right after", after)
	}
	n.evict(broker)
	verify("an eviction")
	if s := n.status(broker); s.Host.SysReadOnly || s.Host.MemoryLimit != 1536<<20 || !strings.Contains(s.WritesWhy, "replication is unknown") {
		t.Errorf("writes are %s, and the host's limits are %+v", s.Writes, s.Host)
	}
	for _, port := range []string{":9464", ":9465"} {
		response, err := http.Get("http://" + n.ip(broker) + port + "/metrics")
		check(t, err)
		check(t, response.Body.Close())
	}
	n.changeSettingsAndKey()
	n.killTierfs(broker, "tierfs-1", verify)
	n.killWhileEnding(broker, "tierfs", "tierfs-1")
	n.awaitEnd()
	n.newImage()
	run(t, "chown", "-R", "2002", n.dir+"/data-1") // fsGroup does not apply to a hostPath
	n.apply(n.strimziPod(inject, 2002))
	verify("a kill at the end of the pod, a new image, and a new uid and fsGroup")

	n.kubectl("delete", "pod", broker, "--force", "--grace-period=0")
	n.apply(n.strimziPod(inject, 2002))
	verify("a forced deletion")

	n.attachCopy(broker, "tierfs-release", "/var/lib/kafka/data-0/kafka-log0", "/var/lib/kafka/data-1/kafka-log0")
	orders.verify(n.ip(broker), "copy")
	orders.write(n.ip(broker), 1500)
	verify("an attach with JBOD, and writes with the new uid")

	for i, container := range []string{"tierfs", "tierfs-1"} {
		n.kubectl("exec", broker, "-c", container, "--", "tierfs", "rehydrate", "--off", fmt.Sprintf("/var/lib/kafka/data-%d/kafka-log0", i))
	}
	n.kubectl("delete", "pod", broker)
	n.awaitEnd()
	n.apply(n.strimziPod("", 2002))
	verify("the removal of the annotation")
}

func (n *namespace) changeSettingsAndKey() {
	n.helm("settings.retention.disk_high_percent=many")
	wait.Eventually(n.t, "the status shows the invalid setting", func() bool {
		return strings.Contains(n.status(broker).ReloadError, "disk_high_percent")
	})
	n.helm("settings.retention.disk_high_percent=97")
	wait.Eventually(n.t, "the ConfigMap applies", func() bool { return n.status(broker).Disk.HighPercent == 97 })
	n.useKey("second-secret")
	for _, container := range []string{"tierfs", "tierfs-1"} {
		wait.Eventually(n.t, "the Secret applies", func() bool {
			return strings.Contains(n.kubectl("logs", broker, "-c", container), `changed="[store.s3.secret_key`)
		})
	}
}

// killTierfs kills a daemon, and then a container. The broker survives both.
func (n *namespace) killTierfs(pod, container string, verify func(after string)) {
	before := n.containerID(pod, "kafka")
	for _, pid := range strings.Fields(run(n.t, "ctr", "-n", "k8s.io", "tasks", "ps", n.containerID(pod, "tierfs"))) {
		if line, _ := os.ReadFile("/proc/" + pid + "/cmdline"); strings.Contains(string(line), "\x00daemon\x00") {
			run(n.t, "kill", "-KILL", pid)
		}
	}
	wait.Eventually(n.t, "a new daemon serves", func() bool {
		return strings.Contains(n.kubectl("logs", pod, "-c", "tierfs"), "took the mount over")
	})
	verify("a killed daemon")

	killed := n.containerID(pod, container)
	n.signal(pod, container, "SIGKILL")
	wait.Eventually(n.t, "a new container serves", func() bool {
		log, _ := n.try("", "logs", pod, "-c", container)
		return n.containerID(pod, container) != killed && strings.Contains(log, "took the mount over")
	})
	verify("a killed sidecar")
	if n.containerID(pod, "kafka") != before {
		n.t.Error("the broker was restarted")
	}
	if _, err := n.try("", "set", "image", "pod/"+pod, "tierfs=tierfs:next"); err == nil || !strings.Contains(err.Error(), "replace the pod") {
		n.t.Fatalf("set image: %v", err)
	}
}

// killWhileEnding deletes a pod, and kills its tierfs containers before they can unmount.
func (n *namespace) killWhileEnding(pod string, containers ...string) {
	uid := n.field(pod, "{.metadata.uid}")
	for _, container := range containers {
		n.signal(pod, container, "SIGSTOP")
	}
	n.kubectl("delete", "pod", pod, "--wait=false")
	for _, container := range containers {
		n.signal(pod, container, "SIGKILL")
	}
	wait.Eventually(n.t, "the pod is gone", func() bool { return n.field(pod, "{.metadata.uid}") != uid })
}

func (n *namespace) newImage() {
	for _, name := range strings.Fields(run(n.t, "ctr", "-n", "k8s.io", "images", "ls", "-q")) {
		if repository, tag, ok := strings.Cut(name, "/tierfs:"); ok && tag != "next" {
			run(n.t, "ctr", "-n", "k8s.io", "images", "tag", "--force", name, repository+"/tierfs:next")
		}
	}
	n.helm("image=tierfs:next")
	n.awaitPolicy(n.strimziPod(inject, 2002), "image: tierfs:next")
}

//go:build kubernetes

package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestReadReplica reads a broker's topic through the chart's two servers, with TLS and a user.
func TestReadReplica(t *testing.T) {
	t.Parallel()
	n := newNamespace(t, 7004, "inject=false", "settings.kafka.bootstrap_servers=localhost:9092")
	n.claim("data-kafka-0")
	n.apply(read(t, "../../packaging/kubernetes/statefulset.yaml"))
	n.awaitReady("kafka-0")
	orders := newTopic(t, n.ip("kafka-0"))

	// The level applies only to new pods, so the broker keeps running.
	n.kubectl("label", "namespace", n.name, "pod-security.kubernetes.io/enforce=restricted")
	n.claim("state-tierfs-serve-0")
	n.claim("state-tierfs-serve-1")
	roots := n.createCertificate("serve-tls")
	n.kubectl("create", "secret", "generic", "serve-users", "--from-literal", "users=ann secret orders")
	n.rollOut("readReplica.enabled=true", "readReplica.servers=2", "readReplica.tlsSecret=serve-tls",
		"readReplica.usersSecret=serve-users", "readReplica.args={--poll-interval=1s}")

	login := func(password string) []kgo.Opt {
		return []kgo.Opt{kgo.SeedBrokers(n.serviceName() + ":9092"), n.dialer(roots), kgo.SASL(plain.Auth{User: "ann", Pass: password}.AsMechanism())}
	}
	if servers, err := listServers(t, login("secret")); len(servers) != 2 {
		t.Fatalf("got the servers %v and %v, want two", servers, err)
	}
	if _, err := listServers(t, login("wrong")); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a wrong password gives %v", err)
	}

	served := ledger.Target{Options: login("secret"), Topic: "orders"}
	wait.Eventually(t, "the servers have all records", func() bool {
		offsets, err := orders.ledger.Offsets(t.Context(), served)
		check(t, err)
		return maps.Equal(offsets.End, orders.ledger.Require())
	})
	_, err := orders.ledger.Verify(t.Context(), served)
	check(t, err)

	before, err := ledger.Consume(t.Context(), served, 2, "analytics", 100)
	check(t, err)
	pod := n.field("tierfs-serve-0", "{.metadata.uid}")
	n.rollOut("settings.cache.size=1GiB")
	if n.field("tierfs-serve-0", "{.metadata.uid}") == pod {
		t.Error("a new setting has not replaced the pod")
	}

	after, err := ledger.Consume(t.Context(), served, 2, "analytics", 100)
	check(t, err)
	if !maps.Equal(after.First, before.Committed) {
		t.Errorf("the group has resumed at %v, want %v", after.First, before.Committed)
	}
}

func listServers(t *testing.T, options []kgo.Opt) (kadm.BrokerDetails, error) {
	client, err := kgo.NewClient(options...)
	check(t, err)
	defer client.Close()
	return kadm.NewClient(client).ListBrokers(t.Context())
}

func (n *namespace) serviceName() string { return "tierfs-serve." + n.name + ".svc" }

// rollOut changes the release, and waits until all servers are ready.
func (n *namespace) rollOut(values ...string) {
	n.t.Helper()
	n.helm(values...)
	n.kubectl("rollout", "status", "statefulset/tierfs-serve", "--timeout", wait.Timeout().String())
}

// createCertificate creates a Secret for the names that the manual lists.
func (n *namespace) createCertificate(secret string) *x509.CertPool {
	certificate, key := n.dir+"/server.pem", n.dir+"/server.key"
	run(n.t, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=serve", "-out", certificate, "-keyout", key,
		"-addext", fmt.Sprintf("subjectAltName=DNS:%s,DNS:*.%[1]s", n.serviceName()))
	n.kubectl("create", "secret", "tls", secret, "--cert", certificate, "--key", key)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(n.t, certificate)))
	return roots
}

// dialer connects to the servers with TLS.
func (n *namespace) dialer(roots *x509.CertPool) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		ip, err := n.resolve(host)
		if err != nil {
			return nil, err
		}

		dialer := tls.Dialer{Config: &tls.Config{RootCAs: roots, ServerName: host}}
		return dialer.DialContext(ctx, network, net.JoinHostPort(ip, port))
	})
}

// resolve finds a name among the Service's endpoints, because the test cluster has no DNS.
func (n *namespace) resolve(host string) (string, error) {
	endpoints, err := n.try("", "get", "endpointslices", "-l", "kubernetes.io/service-name=tierfs-serve",
		"-o", `jsonpath={range .items[*].endpoints[*]}{.hostname}={.addresses[0]} {end}`)
	if err != nil {
		return "", err
	}

	for endpoint := range strings.FieldsSeq(endpoints) {
		pod, ip, _ := strings.Cut(endpoint, "=")
		if host == n.serviceName() || host == pod+"."+n.serviceName() {
			return ip, nil
		}
	}
	return "", fmt.Errorf("%s is not among the endpoints %q", host, endpoints)
}

// TestReadReplicaValues checks the manifests or the error for the values that TestReadReplica omits.
func TestReadReplicaValues(t *testing.T) {
	t.Parallel()
	render := func(values string) string {
		return fmt.Sprint(try("store: gs://b/p\n"+values, "helm", "template", chart, "--values", "-"))
	}
	for _, values := range []string{"", "readReplica: null"} {
		if out := render(values); !strings.Contains(out, "kind: ConfigMap") || strings.Contains(out, "StatefulSet") {
			t.Errorf("%q: want a release without a read replica, got\n%s", values, out)
		}
	}

	const anonymous = "readReplica: {enabled: true, allowAnonymous: true"
	for values, want := range map[string]string{
		"readReplica: {enabled: true}":                    "accept the risk",
		"readReplica: {enabled: true, tlsSecret: a}":      "accept the risk",
		"readReplica: {enabled: true, usersSecret: a}":    "accept the risk",
		anonymous + ", tlsSecret: a, usersSecret: b}":     "has no effect",
		anonymous + ", servers: 0}":                       "/readReplica/servers",
		anonymous + ", podSpec: {volumes: []}}":           "/readReplica/podSpec",
		anonymous + "}":                                   "- --allow-anonymous",
		anonymous + ", storage: {className: fast}}":       `storageClassName: "fast"`,
		anonymous + ", podSpec: {serviceAccountName: a}}": `serviceAccountName: "a"`,
		anonymous + ", podLabels: {a: b}}":                `labels: {"a":"b","app.kubernetes.io/name":"tierfs-serve"}`,
		anonymous + "}\ninject: false\nenv: {A: 1}":       `{"name":"A","value":"1"}`,
		anonymous + "}\ncredentialsSecret: a":             `"name":"TIERFS_STORE_GCS_CREDENTIALS_FILE"`,
		anonymous + "}\nfilesSecret: a":                   "{name: files, mountPath: /etc/tierfs-files}",
	} {
		if out := render(values); !strings.Contains(out, want) {
			t.Errorf("%s: no %s in\n%s", values, want, out)
		}
	}
}

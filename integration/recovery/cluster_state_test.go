//go:build nightly

package recovery

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// A mount saves the cluster state over SASL_SSL with only the documented ACLs, and keeps that of a
// deleted topic. A bad client.properties fails a new mount, but not a takeover.
func TestClusterStateOverSASL(t *testing.T) {
	t.Parallel()
	const password = "tierfs-hunter2"
	f := fixture.NewNode(t, rig.FS(t.TempDir()), rig.Options{
		TLS: true, Broker: kafkaserver.SASLProperties(), Settings: "[backup]\nenabled = true\ninterval = \"2 s\"\n",
	})
	file, err := f.ConnectSASL("tierfs", password)
	f.Must(err)
	good, err := os.ReadFile(file)
	f.Must(err)
	bad := bytes.Replace(good, []byte("SCRAM-SHA-512"), []byte("GSSAPI"), 1)
	f.Must(os.WriteFile(file, bad, 0o600))
	refused, err := f.Daemon.Run(f.Ctx, "mount", "--config", f.Daemon.Config(), f.BackingDir)
	if err != nil || refused.Code == 0 || !strings.Contains(refused.Stderr, file+": sasl.mechanism is GSSAPI") {
		t.Fatalf("a mount with GSSAPI: %+v, %v", refused, err)
	}
	f.Must(os.WriteFile(file, good, 0o600))
	f.MustUp()

	adm := adminOverSASL(f)
	populateCluster(f, adm, password)
	awaitConnection(f, "the missing permissions", func(k *status.KafkaConnection) bool {
		return k.Cause == "incomplete" && strings.Contains(k.Error, `topic "orders": TOPIC_AUTHORIZATION_FAILED`)
	})
	checkDoctor(f, `topic "orders": TOPIC_AUTHORIZATION_FAILED`)
	createACLs(f, adm, kadm.NewACLs().Allow("User:tierfs").Topics("*").Clusters().Operations(kadm.OpDescribe, kadm.OpDescribeConfigs))
	createACLs(f, adm, kadm.NewACLs().Allow("User:tierfs").Groups("*").Operations(kadm.OpDescribe))
	s := awaitState(f, "a complete state", func(s *clusterstate.State) bool { return s.Failures == nil && len(s.Groups) > 0 })
	id := checkState(f, s, &s.Topics[0])
	checkDoctor(f, f.Broker.SecureBootstrap()+" responds")

	f.Must(os.WriteFile(file, bad, 0o600))
	f.Tierfs("upgrade", f.View())
	awaitConnection(f, "the bad file", func(k *status.KafkaConnection) bool { return k.Cause == "settings" })
	status, err := f.Daemon.Run(f.Ctx, "status", f.View())
	if err != nil || !strings.Contains(status.Stdout, "cluster state") || !strings.Contains(status.Stdout, "kafka.command_config") {
		t.Errorf("status: %+v, %v", status, err)
	}
	_, err = adm.DeleteTopic(f.Ctx, "orders")
	f.Must(err)
	f.Must(os.WriteFile(file, good, 0o600))
	s = awaitState(f, "the deletion", func(s *clusterstate.State) bool { return s.TopicNamed("orders") == nil })
	checkState(f, s, s.Topic(id))
	checkNoSecret(f, "hunter2", refused.Stderr+status.Stdout+f.Daemon.Log().Text())
}

// checkDoctor runs doctor with the mount's settings on another log directory of the broker, which is
// not mounted.
func checkDoctor(f *fixture.Node, want string) {
	dir := f.T.TempDir()
	meta, err := os.ReadFile(filepath.Join(f.View(), "meta.properties"))
	f.Must(err)
	f.Must(os.WriteFile(filepath.Join(dir, "meta.properties"), meta, 0o644))
	f.Must(os.Mkdir(filepath.Join(dir, "orders-0"), 0o755))

	r, err := f.Daemon.Run(f.Ctx, "doctor", "--config", f.Daemon.Config(), "--mount-mountpoint", dir, dir)
	if err != nil || !strings.Contains(strings.Join(strings.Fields(r.Stdout), " "), want) {
		f.T.Errorf("doctor does not say %q: %+v, %v", want, r, err)
	}
}

// adminOverSASL returns a client of the super user, on the SASL_SSL listener.
func adminOverSASL(f *fixture.Node) *kadm.Client {
	file, err := f.Broker.ClientProperties(kafkaserver.Admin, kafkaserver.AdminPassword)
	f.Must(err)
	client, err := kafkaclient.New(f.Broker.SecureBootstrap(), file)
	f.Must(err)
	f.T.Cleanup(client.Close)
	return kadm.NewClient(client)
}

// populateCluster creates what checkState expects, and the SCRAM user of the mount.
func populateCluster(f *fixture.Node, adm *kadm.Client, password string) {
	_, err := adm.CreateTopic(f.Ctx, 2, 1, map[string]*string{"retention.ms": new("86400000")}, "orders")
	f.Must(err)
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "orders", Partition: 1, At: 7, LeaderEpoch: -1, Metadata: "note"})
	f.Eventually("the commit", func() (bool, error) { return adm.CommitAllOffsets(f.Ctx, "billing", offsets) == nil, nil })
	createACLs(f, adm, kadm.NewACLs().Allow("User:app").Topics("orders").Operations(kadm.OpRead))
	_, err = adm.AlterClientQuotas(f.Ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("app")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1 << 20}},
	}})
	f.Must(err)
	users, err := adm.AlterUserSCRAMs(f.Ctx, nil, []kadm.UpsertSCRAM{{User: "tierfs", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	f.Must(err)
	f.Must(users.Error())
}

// checkState compares a state with what populateCluster has created, and returns the topic's id.
func checkState(f *fixture.Node, s *clusterstate.State, topic *clusterstate.Topic) string {
	f.T.Helper()
	if len(s.Topics) != 1 || topic == nil || topic.Name != "orders" || topic.Partitions != 2 || topic.Replicas != 1 ||
		len(topic.Configs) != 1 || topic.Configs["retention.ms"] != "86400000" || topic.Effective["segment.bytes"] != "4194304" {
		f.T.Fatalf("topics: %+v", s.Topics)
	}
	if topic.Deleted.IsZero() {
		metadata, err := os.ReadFile(filepath.Join(f.View(), "orders-0", "partition.metadata"))
		if err == nil && !strings.Contains(string(metadata), "topic_id: "+topic.ID) { // the broker may write the file later
			f.T.Errorf("the topic has the id %s, but partition.metadata is %q", topic.ID, metadata)
		}
	}
	want := []clusterstate.Offset{{TopicID: topic.ID, Partition: 1, Offset: 7, Metadata: "note"}}
	if groups := s.TopicGroups(topic.ID); len(groups) != 1 || groups[0].Name != "billing" || !slices.Equal(groups[0].Offsets, want) {
		f.T.Errorf("groups: %+v", s.Groups)
	}
	if !slices.Contains(s.TopicACLs(topic), clusterstate.ACL{
		ResourceType: "TOPIC", ResourceName: "orders", PatternType: "LITERAL", Principal: "User:app", Host: "*", Operation: "READ", Permission: "ALLOW",
	}) {
		f.T.Errorf("ACLs: %+v", s.TopicACLs(topic))
	}
	if len(s.Quotas) != 1 || s.Quotas[0].Values["producer_byte_rate"] != 1<<20 {
		f.T.Errorf("quotas: %+v", s.Quotas)
	}
	return topic.ID
}

func awaitConnection(f *fixture.Node, what string, done func(*status.KafkaConnection) bool) {
	f.T.Helper()
	f.Eventually(what, func() (bool, error) {
		r, err := f.Daemon.Run(f.Ctx, "status", "--json", f.View())
		if err != nil {
			return false, err
		}
		var s status.Status
		err = json.Unmarshal([]byte(r.Stdout), &s)
		return err == nil && done(s.Kafka), err
	})
}

func awaitState(f *fixture.Node, what string, done func(*clusterstate.State) bool) (s *clusterstate.State) {
	f.T.Helper()
	store, err := dirstore.Open(f.Store.Root)
	f.Must(err)
	defer store.Close()
	volume := f.Status().Volume
	f.Eventually(what, func() (bool, error) {
		s, err = clusterstate.Read(f.Ctx, bucket.Plain(store), "tierfs", volume)
		return s != nil && done(s), err
	})
	return s
}

// checkNoSecret searches a text and all objects for a secret.
func checkNoSecret(f *fixture.Node, secret, text string) {
	if strings.Contains(text, secret) {
		f.T.Errorf("the output has a secret:\n%s", text)
	}
	objects, err := f.Store.Objects("", "")
	f.Must(err)
	for key := range objects {
		b, _ := os.ReadFile(filepath.Join(f.Store.Root, key)) // the mount may have deleted it
		if r, err := gzip.NewReader(bytes.NewReader(b)); err == nil {
			b, _ = io.ReadAll(r) // search as much as can be decompressed
		}
		if bytes.Contains(b, []byte(secret)) {
			f.T.Errorf("%s has a secret", key)
		}
	}
}

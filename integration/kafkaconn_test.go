package integration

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

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/kafkaconn"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
	"github.com/tierfs/tierfs/objstore/dirstore"
)

// A mount saves the cluster state over SASL_SSL with only the documented ACLs, and keeps that of a
// deleted topic. A bad client.properties fails a new mount, but not a takeover.
func TestClusterStateOverSASL(t *testing.T) {
	t.Parallel()
	const password = "tierfs-hunter2"
	f := newFixture(t, rig.FS(t.TempDir()), rig.Options{
		TLS: true, Broker: kafka.SASLProperties(), Settings: "[backup]\nenabled = true\ninterval = \"2 s\"\n",
	})
	file, err := f.ConnectSASL("tierfs", password)
	f.must(err)
	good, err := os.ReadFile(file)
	f.must(err)
	bad := bytes.Replace(good, []byte("SCRAM-SHA-512"), []byte("GSSAPI"), 1)
	f.must(os.WriteFile(file, bad, 0o600))
	refused, err := f.Daemon.Run(f.ctx, "mount", "--config", f.Daemon.Config(), f.BackingDir)
	if err != nil || refused.Code == 0 || !strings.Contains(refused.Stderr, file+":2: sasl.mechanism is GSSAPI") {
		t.Fatalf("a mount with GSSAPI: %+v, %v", refused, err)
	}
	f.must(os.WriteFile(file, good, 0o600))
	f.up()

	adm := f.adminOverSASL()
	f.populateCluster(adm, password)
	f.awaitConnection("the missing permissions", func(k *admin.KafkaConnection) bool {
		return k.Cause == "incomplete" && strings.Contains(k.Error, `topic "orders": TOPIC_AUTHORIZATION_FAILED`)
	})
	f.createACLs(adm, kadm.NewACLs().Allow("User:tierfs").Topics("*").Clusters().Operations(kadm.OpDescribe, kadm.OpDescribeConfigs))
	f.createACLs(adm, kadm.NewACLs().Allow("User:tierfs").Groups("*").Operations(kadm.OpDescribe))
	s := f.awaitState("a complete state", func(s *clusterstate.State) bool { return s.Failures == nil && len(s.Groups) > 0 })
	id := f.checkState(s, &s.Topics[0])

	f.must(os.WriteFile(file, bad, 0o600))
	f.tierfs("upgrade", f.View())
	f.awaitConnection("the bad file", func(k *admin.KafkaConnection) bool { return k.Cause == "settings" })
	status, err := f.Daemon.Run(f.ctx, "status", f.View())
	if err != nil || !strings.Contains(status.Stdout, "cluster state") || !strings.Contains(status.Stdout, "kafka.command_config") {
		t.Errorf("status: %+v, %v", status, err)
	}
	_, err = adm.DeleteTopic(f.ctx, "orders")
	f.must(err)
	f.must(os.WriteFile(file, good, 0o600))
	s = f.awaitState("the deletion", func(s *clusterstate.State) bool { return s.TopicNamed("orders") == nil })
	f.checkState(s, s.Topic(id))
	f.checkNoSecret("hunter2", refused.Stderr+status.Stdout+f.Daemon.Log().Text())
}

// adminOverSASL returns a client of the super user, on the SASL_SSL listener.
func (f *fixture) adminOverSASL() *kadm.Client {
	file, err := f.Broker.ClientProperties(kafka.Admin, kafka.AdminPassword)
	f.must(err)
	client, err := kafkaconn.New(f.Broker.SecureBootstrap(), file)
	f.must(err)
	f.t.Cleanup(client.Close)
	return kadm.NewClient(client)
}

// populateCluster creates what checkState expects, and the SCRAM user of the mount.
func (f *fixture) populateCluster(adm *kadm.Client, password string) {
	_, err := adm.CreateTopic(f.ctx, 2, 1, map[string]*string{"retention.ms": new("86400000")}, "orders")
	f.must(err)
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "orders", Partition: 1, At: 7, LeaderEpoch: -1, Metadata: "note"})
	f.eventually("the commit", func() (bool, error) { return adm.CommitAllOffsets(f.ctx, "billing", offsets) == nil, nil })
	f.createACLs(adm, kadm.NewACLs().Allow("User:app").Topics("orders").Operations(kadm.OpRead))
	_, err = adm.AlterClientQuotas(f.ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("app")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1 << 20}},
	}})
	f.must(err)
	users, err := adm.AlterUserSCRAMs(f.ctx, nil, []kadm.UpsertSCRAM{{User: "tierfs", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	f.must(err)
	f.must(users.Error())
}

func (f *fixture) createACLs(adm *kadm.Client, acls *kadm.ACLBuilder) {
	results, err := adm.CreateACLs(f.ctx, acls.ResourcePatternType(kadm.ACLPatternLiteral))
	f.must(err)
	for _, r := range results {
		f.must(r.Err)
	}
}

// checkState compares a state with what populateCluster has created, and returns the topic's id.
func (f *fixture) checkState(s *clusterstate.State, topic *clusterstate.Topic) string {
	f.t.Helper()
	if len(s.Topics) != 1 || topic == nil || topic.Name != "orders" || topic.Partitions != 2 || topic.Replicas != 1 ||
		len(topic.Configs) != 1 || topic.Configs["retention.ms"] != "86400000" || topic.Effective["segment.bytes"] != "4194304" {
		f.t.Fatalf("topics: %+v", s.Topics)
	}
	if topic.Deleted.IsZero() {
		metadata, err := os.ReadFile(filepath.Join(f.View(), "orders-0", "partition.metadata"))
		if err == nil && !strings.Contains(string(metadata), "topic_id: "+topic.ID) { // the broker may write the file later
			f.t.Errorf("the topic has the id %s, but partition.metadata is %q", topic.ID, metadata)
		}
	}
	want := []clusterstate.Offset{{TopicID: topic.ID, Partition: 1, Offset: 7, Metadata: "note"}}
	if groups := s.TopicGroups(topic.ID); len(groups) != 1 || groups[0].Name != "billing" || !slices.Equal(groups[0].Offsets, want) {
		f.t.Errorf("groups: %+v", s.Groups)
	}
	if !slices.Contains(s.TopicACLs(topic), clusterstate.ACL{
		ResourceType: "TOPIC", ResourceName: "orders", PatternType: "LITERAL", Principal: "User:app", Host: "*", Operation: "READ", Permission: "ALLOW",
	}) {
		f.t.Errorf("ACLs: %+v", s.TopicACLs(topic))
	}
	if len(s.Quotas) != 1 || s.Quotas[0].Values["producer_byte_rate"] != 1<<20 {
		f.t.Errorf("quotas: %+v", s.Quotas)
	}
	return topic.ID
}

func (f *fixture) awaitConnection(what string, done func(*admin.KafkaConnection) bool) {
	f.t.Helper()
	f.eventually(what, func() (bool, error) {
		r, err := f.Daemon.Run(f.ctx, "status", "--json", f.View())
		if err != nil {
			return false, err
		}
		var s admin.Status
		err = json.Unmarshal([]byte(r.Stdout), &s)
		return err == nil && done(s.Kafka), err
	})
}

func (f *fixture) awaitState(what string, done func(*clusterstate.State) bool) (s *clusterstate.State) {
	f.t.Helper()
	store, err := dirstore.Open(f.store.Root)
	f.must(err)
	defer store.Close()
	volume := f.status().Volume
	f.eventually(what, func() (bool, error) {
		s, err = clusterstate.Read(f.ctx, store, "tierfs", volume)
		return s != nil && done(s), err
	})
	return s
}

// checkNoSecret searches a text and all objects for a secret.
func (f *fixture) checkNoSecret(secret, text string) {
	if strings.Contains(text, secret) {
		f.t.Errorf("the output has a secret:\n%s", text)
	}
	objects, err := f.store.Objects("", "")
	f.must(err)
	for key := range objects {
		b, _ := os.ReadFile(filepath.Join(f.store.Root, key)) // the mount may have deleted it
		if r, err := gzip.NewReader(bytes.NewReader(b)); err == nil {
			b, _ = io.ReadAll(r) // search as much as can be decompressed
		}
		if bytes.Contains(b, []byte(secret)) {
			f.t.Errorf("%s has a secret", key)
		}
	}
}

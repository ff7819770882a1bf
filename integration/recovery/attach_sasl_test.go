//go:build nightly

package recovery

import (
	"errors"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach"
)

// TestAttachOverSASL attaches a copy of a topic, with its ACL, to a cluster with an authorizer. The
// mount and the command connect over SASL_SSL.
func TestAttachOverSASL(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "secure")
	o.TLS, o.Connect = true, false
	maps.Copy(o.Broker, kafkaserver.SASLProperties())
	f := fixture.NewNode(t, o.Store, o)
	properties, err := f.ConnectSASL(kafkaserver.Admin, kafkaserver.AdminPassword)
	f.Must(err)
	f.MustUp()
	s := fixture.NewSite(f, "secure")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 1200)
	createACLs(s.Node, s.Admin, kadm.NewACLs().Allow("User:app").Topics("orders").Operations(kadm.OpRead))
	s.Must(store.AwaitState(s.Ctx, s.ID, "the ACL", func(state *clusterstate.State) bool { return len(state.ACLs) == 1 }))
	offsets := s.SavedRead("billing", "orders", orders, 20)
	s.BackedUp("orders", orders)

	t.Log(s.Tierfs("attach", "--from", store.URL(), "--bootstrap-server", s.Broker.SecureBootstrap(), "--command-config", properties,
		"--rename", "orders=copy", s.View()))
	s.Resumes("billing", "copy", s.Attached("copy", orders, 0), offsets)
	s.Matches("orders", orders)
	filter := kadm.NewACLs().Allow("User:app").AllowHosts().Topics("copy").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	s.Eventually("the broker has the ACL of the copy", func() (bool, error) {
		found, err := s.Admin.DescribeACLs(s.Ctx, filter)
		return err == nil && len(found) == 1 && len(found[0].Described) == 1, err
	})

	checkHiddenTopics(s)
}

// checkHiddenTopics checks how attach can tell that Kafka hides topics from its principal.
func checkHiddenTopics(s *fixture.Site) {
	const user, password = "limited", "limited-hunter2"
	_, err := s.Admin.AlterUserSCRAMs(s.Ctx, nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	s.Must(err)
	createACLs(s.Node, s.Admin, kadm.NewACLs().Allow("User:"+user).Topics("copy").Operations(kadm.OpDescribe))
	properties, err := s.Broker.ClientProperties(user, password)
	s.Must(err)
	client, err := attach.Connect(s.Broker.SecureBootstrap(), properties)
	s.Must(err)
	defer client.Close()

	s.Eventually("the user sees only the copy", func() (bool, error) {
		cluster, err := client.Describe(s.Ctx, nil) // fails until the broker has the password
		return err == nil && len(cluster.Topics) == 1 && cluster.Topics["copy"] != nil, nil
	})
	if _, err := client.Describe(s.Ctx, []string{"absent"}); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		s.T.Errorf("a topic that does not exist: got %v", err)
	}
}

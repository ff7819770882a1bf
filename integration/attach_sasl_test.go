package integration

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// TestAttachOverSASL attaches a copy of a topic, with its ACL, to a cluster with an authorizer. The
// mount and the command connect over SASL_SSL.
func TestAttachOverSASL(t *testing.T) {
	t.Parallel()
	store := fsStore(t)
	o := backupOptions(store, "secure")
	o.TLS, o.Connect = true, false
	maps.Copy(o.Broker, kafka.SASLProperties())
	f := newFixture(t, o.Store, o)
	properties, err := f.ConnectSASL(kafka.Admin, kafka.AdminPassword)
	f.must(err)
	f.up()
	s := newSite(f, "secure")
	orders := s.create("orders", 1, 0)
	s.write("orders", orders, false, 1200)
	s.createACLs(s.admin, kadm.NewACLs().Allow("User:app").Topics("orders").Operations(kadm.OpRead))
	s.must(store.AwaitState(s.ctx, s.id, "the ACL", func(state *clusterstate.State) bool { return len(state.ACLs) == 1 }))
	offsets := s.savedRead("billing", "orders", orders, 20)
	s.backedUp("orders", orders)

	t.Log(s.tierfs("attach", "--from", store.URL(), "--bootstrap-server", s.Broker.SecureBootstrap(), "--command-config", properties,
		"--rename", "orders=copy", s.View()))
	s.resumes("billing", "copy", s.attached("copy", orders, 0), offsets)
	s.matches("orders", orders)
	filter := kadm.NewACLs().Allow("User:app").AllowHosts().Topics("copy").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	s.eventually("the broker has the ACL of the copy", func() (bool, error) {
		found, err := s.admin.DescribeACLs(s.ctx, filter)
		return err == nil && len(found) == 1 && len(found[0].Described) == 1, err
	})
}

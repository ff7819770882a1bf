//go:build nightly

package recovery

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// TestAttachOverSASL attaches a copy of a topic, with its ACL, to a cluster with an authorizer. The
// mount and the command connect over SASL_SSL.
func TestAttachOverSASL(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "secure")
	o.TLS, o.Connect = true, false
	maps.Copy(o.Broker, kafka.SASLProperties())
	f := fixture.NewNode(t, o.Store, o)
	properties, err := f.ConnectSASL(kafka.Admin, kafka.AdminPassword)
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
}

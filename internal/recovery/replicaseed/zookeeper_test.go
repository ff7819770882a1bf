//go:build system

package replicaseed

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/testutil/replicatest"
)

// newZooKeeperWorld returns a world whose broker does not know yet that it is a replica of t-0 and
// t-1. The controller responds with an error code, and says that it adds a node to both.
func newZooKeeperWorld(t *testing.T, adding int32, code int16) *world {
	w := newWorld(t)
	meta := fmt.Sprintf("version=0\ncluster.id=%s\nbroker.id=%d\n", replicatest.Group, own)
	w.do(os.WriteFile(w.target.Dir+"/meta.properties", []byte(meta), 0o644))
	w.change(func() {
		w.described["t"] = moving(2)
		w.described["t"].replicas = []int32{other}
	})
	w.control(kmsg.ListPartitionReassignments, func(req kmsg.Request) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
		resp.ErrorCode = code
		numbers := []int32{0, 1}
		if asked := req.(*kmsg.ListPartitionReassignmentsRequest).Topics; asked != nil {
			numbers = asked[0].Partitions
		}
		out := kmsg.ListPartitionReassignmentsResponseTopic{Topic: "t"}
		for _, number := range numbers {
			out.Partitions = append(out.Partitions,
				kmsg.ListPartitionReassignmentsResponseTopicPartition{Partition: number, AddingReplicas: []int32{adding}})
		}
		resp.Topics = append(resp.Topics, out)
		return resp
	})
	return w
}

func TestSeedsWithZooKeeper(t *testing.T) {
	w := newZooKeeperWorld(t, own, 0)
	w.create("t-0")
	w.wantSeeded()
	if w.batches[0].unused["t-1"] == nil {
		t.Error("t-1 is not prepared ahead")
	}
	w.catchUp.check(t.Context())
	if w.catchUp.idle() {
		t.Error("the replica is not followed until it is in sync")
	}
}

// The broker may still describe the predecessor of a new topic.
func TestZooKeeperControllerMustConfirm(t *testing.T) {
	w := newZooKeeperWorld(t, own+1, 0)
	w.create("t-0")
	w.wantCopied("t-0", reasonKafka)
}

func TestZooKeeperWithoutPermission(t *testing.T) {
	w := newZooKeeperWorld(t, own, kerr.ClusterAuthorizationFailed.Code)
	w.create("t-0")
	w.wantCopied("t-0", reasonKafka)
	if failure := w.Status().LastFailure; failure == nil || !strings.Contains(failure.Detail, "tierfs seed") {
		t.Errorf("the last failure is %+v", failure)
	}
	w.catchUp.check(t.Context())
	if !w.catchUp.idle() {
		t.Error("a canceled move would be followed forever")
	}
}

func TestNewPartitionsWithZooKeeper(t *testing.T) {
	w := newZooKeeperWorld(t, own, 0)
	for i := range 100 {
		w.create(fmt.Sprint("new-", i))
	}
	w.create("t-2")
	w.change(func() {
		if s := w.Status(); w.requests > 20 || w.storeRequests.Load() > 0 || s.Seeded > 0 || len(s.Copied) > 0 {
			t.Errorf("%d metadata requests, %d store requests, and the status %+v", w.requests, w.storeRequests.Load(), s)
		}
	})
}

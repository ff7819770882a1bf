package clusterwatch

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// startWorkersAt sets the start offset of the share group workers in orders-1, and a setting.
func (w *world) startWorkersAt(offset int64) {
	w.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 1, offset, -1)
	altered, err := w.admin.AlterShareGroupOffsets(w.t.Context(), "workers", offsets)
	w.do(err)
	w.do(altered.Error())

	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}
	_, err = req.RequestWith(w.t.Context(), w.producer)
	w.do(err)
}

// checkWorkers also checks that the share group is not among the consumer groups.
func (w *world) checkWorkers(s *clusterstate.State, offset int64) {
	w.t.Helper()
	if len(s.Groups) != 1 || len(s.ShareGroups) != 1 || !s.ShareGroupsRead {
		w.t.Fatalf("consumer groups %+v, share groups %+v", s.Groups, s.ShareGroups)
	}
	g := s.ShareGroups[0]
	want := clusterstate.Offset{TopicID: s.Topics[0].ID, Partition: 1, Offset: offset}
	if len(g.Offsets) != 1 || g.Offsets[0] != want || fmt.Sprint(g.Configs) != "map[share.auto.offset.reset:earliest]" {
		w.t.Errorf("got %+v, want offset %d", g, offset)
	}
}

func TestShareGroupIsSaved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.startWorkersAt(300)
		w.checkWorkers(w.next(), 300)

		points, _, err := clusterstate.ListPoints(w.t.Context(), w.store, "", "c")
		w.do(err)
		point, err := clusterstate.ReadPoint(w.t.Context(), bucket.Plain(w.store), points[0])
		w.do(err)
		w.checkWorkers(point.State, 300)

		_, err = w.admin.DeleteShareGroupOffsets(w.t.Context(), "workers", "orders")
		w.do(err)
		w.next()
		if s := w.next(); s.ShareGroups != nil || s.Failures != nil {
			w.t.Errorf("after the deletion: %+v, %+v", s.ShareGroups, s.Failures)
		}
	})
}

func (w *world) denyGroupConfigs() {
	w.kafka.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		w.kafka.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceName: "workers", ErrorCode: kerr.GroupAuthorizationFailed.Code}}
		return resp, nil, req.(*kmsg.DescribeConfigsRequest).Resources[0].ResourceType == kmsg.ConfigResourceTypeGroupConfig
	})
}

func TestShareGroupFailures(t *testing.T) {
	fault := func(f kfake.Fault) func(*world) {
		f.Count = -1
		return func(w *world) { w.kafka.Fault(f) }
	}
	describe := []kmsg.Key{kmsg.DescribeShareGroupOffsets}
	for _, test := range []struct {
		name   string
		change func(*world)
		offset int64
		fails  bool
	}{
		{"offsets", fault(kfake.Fault{Keys: describe, Err: kerr.GroupAuthorizationFailed}), 300, true},
		{"settings", (*world).denyGroupConfigs, 400, true},
		{"list", fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListGroups}, Err: kerr.CoordinatorLoadInProgress}), 400, false},
		{"no leader", fault(kfake.Fault{Keys: describe, Topic: "orders", Partitions: []int32{1}, Err: kerr.LeaderNotAvailable}), 300, false},
		{"no share coordinator", func(w *world) { w.startWorkersAt(-1) }, 300, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.startWorkersAt(300)
				w.next()
				w.startWorkersAt(400)
				test.change(w)
				w.restart()
				w.next()

				s := w.next()
				w.checkWorkers(s, test.offset)
				if fails := s.Failure(clusterstate.PartShareGroups) != nil; fails != test.fails {
					w.t.Errorf("failures: %+v", s.Failures)
				}
			})
		})
	}
}

func TestNoRequestsWithoutShareGroups(t *testing.T) {
	inWorld(t, func(w *world) {
		w.kafka.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
			configs, ok := req.(*kmsg.DescribeConfigsRequest)
			ofGroup := ok && configs.Resources[0].ResourceType == kmsg.ConfigResourceTypeGroupConfig
			if ofGroup || req.Key() == kmsg.DescribeShareGroupOffsets.Int16() {
				w.t.Errorf("request %+v", req)
			}
			return nil, nil, false
		})
		if s := w.next(); s.Failures != nil {
			w.t.Errorf("failures: %+v", s.Failures)
		}
	})
}

package kafkaapi

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/serve/groups"
)

// Groups has the consumer groups of a server. They are unrelated to those of the cluster.
type Groups struct {
	Members *groups.Coordinator
	Offsets *groups.OffsetStore
}

// setUsers divides the limits among the users. g may be nil.
func (g *Groups) setUsers(users Users) {
	if g != nil {
		g.Members.SetUsers(slices.Collect(maps.Keys(users)))
		g.Offsets.SetUsers(len(users))
	}
}

// The states of a group without members: it has offsets, or it does not exist.
const (
	emptyGroup = "Empty"
	deadGroup  = "Dead"
)

// groupType is Kafka's name for the protocol of all groups.
const groupType = "classic"

// group returns the name under which the client's group is kept. Each user has its own names.
func (s *session) group(id string) (groups.Name, *kerr.Error) {
	if s.Groups == nil {
		return groups.Name{}, kerr.NotCoordinator
	}
	if id == "" || !utf8.ValidString(id) {
		return groups.Name{}, kerr.InvalidGroupID
	}
	return groups.Name{User: s.client.User, Group: id}, nil
}

func (s *session) findCoordinator(_ context.Context, request *kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.FindCoordinatorResponse)
	address := s.Peers.All[coordinatorID]
	found := kmsg.FindCoordinatorResponseCoordinator{NodeID: coordinatorID, Host: address.Host, Port: address.Port}

	const ofGroup = 0
	if request.CoordinatorType != ofGroup {
		found = kmsg.FindCoordinatorResponseCoordinator{NodeID: -1, Port: -1}
		found.ErrorCode, found.ErrorMessage = kerr.TransactionalIDAuthorizationFailed.Code, new(errReadOnly.Error())
	}

	// Each version encodes one of these two forms.
	response.ErrorCode, response.ErrorMessage = found.ErrorCode, found.ErrorMessage
	response.NodeID, response.Host, response.Port = found.NodeID, found.Host, found.Port
	for _, key := range request.CoordinatorKeys {
		found.Key = key
		response.Coordinators = append(response.Coordinators, found)
	}
	return response, nil
}

func (s *session) joinGroup(ctx context.Context, request *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.JoinGroupResponse)
	response.Generation, response.MemberID = -1, request.MemberID

	joined, refusal := awaitGroup(ctx, s, request.Group, func(name groups.Name) (groups.Promise[groups.Joined], *kerr.Error) {
		return s.Groups.Members.Join(name, groups.Client{ID: s.call.ClientID, Host: s.client.Host}, request)
	})
	response.ErrorCode, response.MemberID = code(refusal), cmp.Or(joined.MemberID, response.MemberID)
	if refusal == nil {
		response.Generation, response.ProtocolType, response.Protocol = joined.Generation, &joined.ProtocolType, &joined.Protocol
		response.LeaderID, response.Members, response.SkipAssignment = joined.LeaderID, joined.Members, joined.SkipAssignment
	}
	return response, nil
}

func (s *session) syncGroup(ctx context.Context, request *kmsg.SyncGroupRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.SyncGroupResponse)
	synced, refusal := awaitGroup(ctx, s, request.Group, func(name groups.Name) (groups.Promise[groups.Synced], *kerr.Error) {
		s.noteMember(name, groups.Member{ID: request.MemberID, Generation: request.Generation})
		return s.Groups.Members.Sync(name, request)
	})

	response.ErrorCode, response.MemberAssignment = code(refusal), synced.Assignment
	if refusal == nil {
		response.ProtocolType, response.Protocol = &synced.ProtocolType, &synced.Protocol
	}
	return response, nil
}

// awaitGroup passes a request to the coordinator with submit, and waits for the other members of its
// group. It releases the request first, because the requests of a large group do not fit into the
// memory together.
func awaitGroup[T any](ctx context.Context, s *session, id string, submit func(groups.Name) (groups.Promise[T], *kerr.Error)) (none T, _ *kerr.Error) {
	name, refusal := s.group(id)
	if refusal != nil {
		return none, refusal
	}
	promise, refusal := submit(name)
	if refusal != nil {
		return none, refusal
	}

	s.call.ReleaseRequest()
	return promise.Wait(ctx)
}

// noteMember records which member sends its heartbeats on the connection.
func (s *session) noteMember(name groups.Name, m groups.Member) {
	s.extendSession = func() { s.Groups.Members.Extend(name, m, storeTimeout) }
}

func (s *session) heartbeat(_ context.Context, request *kmsg.HeartbeatRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.HeartbeatResponse)
	name, refusal := s.group(request.Group)
	if refusal == nil {
		from := groups.Member{ID: request.MemberID, InstanceID: request.InstanceID, Generation: request.Generation}
		s.noteMember(name, from)
		refusal = s.Groups.Members.Heartbeat(name, from)
	}
	response.ErrorCode = code(refusal)
	return response, nil
}

func (s *session) leaveGroup(_ context.Context, request *kmsg.LeaveGroupRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.LeaveGroupResponse)
	name, refusal := s.group(request.Group)

	const firstWithMembers = 3
	switch {
	case refusal != nil:
		response.ErrorCode = refusal.Code
	case request.Version < firstWithMembers:
		response.ErrorCode = code(s.Groups.Members.Leave(name, groups.Member{ID: request.MemberID}))
	default:
		for _, m := range request.Members {
			refusal := s.Groups.Members.Leave(name, groups.Member{ID: m.MemberID, InstanceID: m.InstanceID})
			response.Members = append(response.Members, kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: code(refusal)})
		}
	}
	return response, nil
}

func (s *session) describeGroups(_ context.Context, request *kmsg.DescribeGroupsRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.DescribeGroupsResponse)
	for _, id := range distinct(request.Groups, func(id string) string { return id }) {
		described := s.describeGroup(id)

		const firstWithNotFound = 6
		if described.State == deadGroup && request.Version >= firstWithNotFound {
			described.ErrorCode, described.ErrorMessage = kerr.GroupIDNotFound.Code, new("the read replica has no such group")
		}
		response.Groups = append(response.Groups, described)
	}
	return response, nil
}

func (s *session) describeGroup(id string) kmsg.DescribeGroupsResponseGroup {
	name, refusal := s.group(id)
	if refusal != nil {
		described := kmsg.NewDescribeGroupsResponseGroup()
		described.Group, described.ErrorCode = id, refusal.Code
		return described
	}

	described, hasMembers := s.Groups.Members.Describe(name)
	switch {
	case hasMembers:
	case s.Groups.Offsets.Fetch(name) != nil:
		described.State = emptyGroup
	default:
		described.State = deadGroup
	}
	return described
}

func (s *session) listGroups(_ context.Context, request *kmsg.ListGroupsRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.ListGroupsResponse)
	if s.Groups == nil { // a client asks all servers
		return response, nil
	}
	isClassic := func(kind string) bool { return strings.EqualFold(kind, groupType) }
	if len(request.TypesFilter) > 0 && !slices.ContainsFunc(request.TypesFilter, isClassic) {
		return response, nil
	}

	ids := slices.Concat(s.Groups.Members.Groups(s.client.User), s.Groups.Offsets.Groups(s.client.User))
	slices.Sort(ids)

	states := map[string]bool{}
	for _, state := range request.StatesFilter {
		states[strings.ToLower(state)] = true
	}
	for _, id := range slices.Compact(ids) {
		g := s.describeGroup(id)
		if len(states) == 0 || states[strings.ToLower(g.State)] {
			response.Groups = append(response.Groups, kmsg.ListGroupsResponseGroup{Group: id, ProtocolType: g.ProtocolType, GroupState: g.State, GroupType: groupType})
		}
	}
	return response, nil
}

func (s *session) deleteGroups(_ context.Context, request *kmsg.DeleteGroupsRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.DeleteGroupsResponse)
	for _, id := range request.Groups {
		response.Groups = append(response.Groups, kmsg.DeleteGroupsResponseGroup{Group: id, ErrorCode: code(s.deleteGroup(id))})
	}
	return response, nil
}

func (s *session) deleteGroup(id string) *kerr.Error {
	name, refusal := s.group(id)
	if refusal != nil {
		return refusal
	}

	switch s.describeGroup(id).State {
	case emptyGroup:
		return s.storageError(s.Groups.Offsets.Delete(name))
	case deadGroup:
		return kerr.GroupIDNotFound
	}
	return kerr.NonEmptyGroup
}

package kafkaapi

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/crypto/bcrypt"

	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/serve/groups"
)

func TestParseUsers(t *testing.T) {
	users := must(ParseUsers("# a comment\n\nann pass#word orders* carts\r\nbob 'b A.b_0-?"))
	if !users.authenticate(t.Context(), "ann", "pass#word") || users.authenticate(t.Context(), "ann", "pass") || users.authenticate(t.Context(), "", "") || len(users["ann"].topics) != 2 {
		t.Errorf("got %+v", users)
	}

	for text, want := range map[string]string{
		"":                      "no user",
		"\nann secret":          "line 2 is not",
		"a b c\na secret d":     "line 2 repeats",
		"ann secret a # or *":   "comment",
		`ann "secret" *`:        "password in line 1 is in quotes",
		`ann 'my secret' *`:     "password in line 1 is in quotes",
		`ann secret "*"`:        "glob in line 1",
		"ann $2y$05$secret *":   "whole bcrypt hash",
		"ann $apr1$secret *":    "whole bcrypt hash",
		"ann:$2y$05$secret a b": "colon",
		"ann secret a,b":        "glob in line 1",
		"ann my secret! *":      "glob in line 1",
		"ann " + strings.Repeat("secret", 100) + " *": "more than",
	} {
		if _, err := ParseUsers(text); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// as returns a new connection of a user whose password is its name.
func (c *client) as(user string) *client {
	c.t.Helper()
	c = c.another()
	ask[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	login := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00" + user)}
	wantCode(c.t, "the login", ask[*kmsg.SASLAuthenticateResponse](c, login).ErrorCode, nil)
	return c
}

// responsesAboutTopic returns the responses to all requests that can name the topic t.
func (c *client) responsesAboutTopic() (responses [][]byte) {
	name, id := "t", topicID(catalogtest.TopicID)
	for _, request := range []kmsg.Request{
		&kmsg.MetadataRequest{},
		&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}, {TopicID: topicID(catalogtest.TopicID)}}},
		&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}},
		&kmsg.FetchRequest{Topics: []kmsg.FetchRequestTopic{{Topic: name, Partitions: make([]kmsg.FetchRequestTopicPartition, 1)}}},
		&kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{Topic: name, Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, 1)}}},
		&kmsg.OffsetForLeaderEpochRequest{Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: name, Partitions: make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, 1)}}},
		&kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: name, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}},
		&kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{0}}}},
		&kmsg.OffsetFetchRequest{Group: "g"},
		&kmsg.FetchRequest{Version: 13, Topics: []kmsg.FetchRequestTopic{{TopicID: id, Partitions: make([]kmsg.FetchRequestTopicPartition, 1)}}},
		&kmsg.OffsetFetchRequest{Version: 10, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", Topics: []kmsg.OffsetFetchRequestGroupTopic{{TopicID: id, Partitions: []int32{0}}}}}},
		&kmsg.ProduceRequest{Acks: 1, Topics: []kmsg.ProduceRequestTopic{{Topic: name, Partitions: make([]kmsg.ProduceRequestTopicPartition, 1)}}},
	} {
		responses = append(responses, ask[kmsg.Response](c, request).AppendTo(nil))
	}
	return responses
}

// A user gets the same bytes from a server that has a topic outside its globs as from one that lacks it.
func TestUserSeesNoTraceOfOtherTopics(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.replica.Topic = otherTopicID
		w.replica.Log("u-0").Tail(0, 10)
		w.store()

		// The user has an offset from the time when it could read the topic.
		w.stateDir = t.TempDir()
		w.server.Users = must(ParseUsers("ann ann *"))
		c := w.start().as("ann")
		c.expect(0, 10, nil)
		wantCode(t, "a commit", c.commit(5, ""), nil)
		c.stopServer()

		w.server.Users = must(ParseUsers("ann ann u*"))
		c = w.start().as("ann")
		hidden := c.responsesAboutTopic()
		if names := c.topicNames(); !slices.Equal(names, []string{"u"}) {
			t.Errorf("got the topics %v", names)
		}

		w.stateDir, w.follow.Topics = "", []string{"u"}
		for i, absent := range w.start().as("ann").responsesAboutTopic() {
			if !slices.Equal(hidden[i], absent) {
				t.Errorf("request %d: got %q, and without the topic %q", i, hidden[i], absent)
			}
		}
	})
}

func TestUsersHaveTheirOwnGroups(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		w.server.Users = must(ParseUsers("ann ann *\nbob bob *"))
		ann := w.start().as("ann")
		bob := ann.as("bob")

		wantCode(t, "a commit", ann.commit(5, ""), nil)
		join := &kmsg.JoinGroupRequest{Version: 3, Group: "g", SessionTimeoutMillis: 10_000, ProtocolType: "consumer", Protocols: make([]kmsg.JoinGroupRequestProtocol, 1)}
		leave := &kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{{MemberID: ask[*kmsg.JoinGroupResponse](ann, join).MemberID}}}

		bob.wantCommitted(-1)
		listed := ask[*kmsg.ListGroupsResponse](bob, &kmsg.ListGroupsRequest{}).Groups
		if described := ask[*kmsg.DescribeGroupsResponse](bob, &kmsg.DescribeGroupsRequest{Groups: []string{"g"}}).Groups[0]; len(listed) > 0 || described.State != deadGroup {
			t.Errorf("another user sees %+v and %+v", listed, described)
		}
		wantCode(t, "removing another user's member", ask[*kmsg.LeaveGroupResponse](bob, leave).Members[0].ErrorCode, kerr.UnknownMemberID)
		wantCode(t, "deleting another user's group", bob.deleteGroup(), kerr.GroupIDNotFound)
		wantCode(t, "a commit under the same name", bob.commit(9, ""), nil)

		ann.wantCommitted(5)
		wantCode(t, "deleting a group with members", ann.deleteGroup(), kerr.NonEmptyGroup)
		if listed := ask[*kmsg.ListGroupsResponse](ann, &kmsg.ListGroupsRequest{}).Groups; len(listed) != 1 {
			t.Errorf("the user sees %+v", listed)
		}
	})
}

func TestHashedPassword(t *testing.T) {
	const hash = "$2y$05$abcdefghijklmnopqrstuui1aZoGm.TfLbvn6uP1mJteZrJzVyaTS"
	users := must(ParseUsers("ann " + hash + " *"))
	for _, password := range []string{hash, "", "two words", "two", "two words"} {
		if got := users.authenticate(t.Context(), "ann", password); got != (password == "two words") {
			t.Errorf("%q: got %v", password, got)
		}
	}
}

// slowReader is a connection that takes a second for each read.
type slowReader struct{ net.Conn }

func (c slowReader) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return c.Conn.Read(p)
}

func TestUsersChangeDuringALogin(t *testing.T) {
	for users, survives := range map[string]bool{"ann other *": false, "bob bob *": false, "ann ann t": true} {
		inBubble(t, func(t *testing.T, w *world) {
			w.replica.Log("t-0").Tail(0, 10)
			w.store()
			w.server.Users = must(ParseUsers("ann ann *"))
			c := w.start()
			c.conn = slowReader{c.conn}
			ask[kmsg.Response](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})

			time.AfterFunc(time.Second/2, func() { w.started.SetUsers(must(ParseUsers(users))) })
			ask[kmsg.Response](c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00ann\x00ann")})
			if _, err := c.try(&kmsg.MetadataRequest{}); (err == nil) != survives {
				t.Errorf("%q: the next request got the error %v", users, err)
			}
		})
	}
}

func TestChangedUsers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		w.server.Users = must(ParseUsers("ann ann *\nbob bob *\neve eve *"))
		ann := w.start().as("ann")
		bob, eve := ann.as("bob"), ann.as("eve")
		synctest.Wait()

		w.started.SetUsers(must(ParseUsers("ann ann u\nbob other *\njoe joe *")))
		synctest.Wait()
		ann.expect(0, 0, kerr.UnknownTopicOrPartition)
		ann.as("joe").expect(0, 10, nil)
		for change, c := range map[string]*client{"a new password": bob, "a removal": eve} {
			if _, err := c.try(&kmsg.MetadataRequest{}); err == nil {
				t.Errorf("a connection has outlived %s", change)
			}
		}
	})
}

func hashOf(password string) string {
	return string(must(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)))
}

func TestWrongPasswordIsHashedOnce(t *testing.T) {
	users := must(ParseUsers("ann " + hashOf("new") + " *"))
	users.authenticate(t.Context(), "ann", "old")

	// From now on, bcrypt would accept the old password.
	users["ann"].password = hashOf("old")
	if users.authenticate(t.Context(), "ann", "old") {
		t.Error("the password was hashed again")
	}
}

func TestAbandonedLoginsAreNotHashed(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		w.server.Users = must(ParseUsers("ann " + hashOf("ann") + " *"))
		first, ann := w.start(), w.server.Users["ann"]

		ann.hashing <- struct{}{} // as during a slow hash
		for i := range 100 {
			c := first.another()
			ask[kmsg.Response](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
			login := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: fmt.Appendf(nil, "\x00ann\x00old-%d", i)}
			must(c.conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, login, 1)))
			c.conn.Close()
		}
		synctest.Wait()
		<-ann.hashing

		first.as("ann").expect(0, 10, nil)
		if len(ann.rejected) > 0 {
			t.Errorf("%d abandoned passwords were hashed", len(ann.rejected))
		}
	})
}

func TestOneUserCannotUseUpTheOffsets(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		w.server.Users = must(ParseUsers("ann ann *\nbob bob *\neve eve *"))
		ann := w.start().as("ann")
		offsets := w.started.groups.Offsets
		fill := func(user string, size int) error {
			return offsets.Commit(groups.Name{User: user, Group: "large"}, groups.Offsets{{}: {Metadata: strings.Repeat("x", size)}})
		}
		const limit, share, overhead = 16 << 20, 4 << 20 / 3, 168
		if err := fill("eve", limit-overhead); err != nil {
			t.Fatal(err)
		}
		wantCode(t, "a commit within the share", ann.commit(5, ""), nil)

		// A removed user keeps its offsets until their space is needed.
		w.started.SetUsers(must(ParseUsers("ann ann *\nbob bob *\njoe joe *")))
		if err := fill("bob", share-overhead); err != nil || offsets.Groups("eve") == nil {
			t.Fatalf("got %v, and the removed user has the groups %v", err, offsets.Groups("eve"))
		}
		wantCode(t, "a commit beyond the share", ann.as("bob").commit(5, ""), nil)
		if offsets.Groups("eve") != nil || !strings.Contains(w.log.String(), "removed users") {
			t.Errorf("the removed user has the groups %v, and the log is %q", offsets.Groups("eve"), w.log.String())
		}
		ann.wantCommitted(5)
	})
}

func TestOneUserCannotUseUpTheMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		w.server.Users = must(ParseUsers("ann ann *\neve eve *"))
		w.start()
		members := w.started.groups.Members
		join := func(user string, size int) int16 {
			request := &kmsg.JoinGroupRequest{SessionTimeoutMillis: 60_000, ProtocolType: "c", Protocols: []kmsg.JoinGroupRequestProtocol{{Metadata: make([]byte, size)}}}
			_, refusal := members.Join(groups.Name{User: user, Group: "g"}, groups.Client{}, request)
			return code(refusal)
		}

		wantCode(t, "a member that takes the limit", join("eve", 32<<20-3<<10), nil)
		wantCode(t, "another member of that user", join("eve", 0), kerr.GroupMaxSizeReached)
		wantCode(t, "a member within its share", join("ann", 3<<20), nil)
		wantCode(t, "a member beyond its share", join("ann", 9<<20), kerr.GroupMaxSizeReached)
		w.started.SetUsers(must(ParseUsers("ann ann *")))
		wantCode(t, "the same after the removal", join("ann", 9<<20), nil)
	})
}

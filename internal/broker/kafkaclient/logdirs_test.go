package kafkaclient

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLogDirs(t *testing.T) {
	dirs := must(logDirsOf(&kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{
		{Dir: "/d"}, {Dir: "/c", IsCordoned: true}, {Dir: "/b", ErrorCode: kerr.KafkaStorageError.Code}, {Dir: "/a"},
	}}))
	if got := dirs.Usable(); !slices.Equal(got, []string{"/a", "/d"}) {
		t.Errorf("usable: %q", got)
	}
	if got := dirs.Obstacles(); got != "/b is offline, /c is cordoned" {
		t.Errorf("obstacles: %q", got)
	}
	for _, code := range []int16{0, kerr.ClusterAuthorizationFailed.Code} {
		if _, err := logDirsOf(&kmsg.DescribeLogDirsResponse{ErrorCode: code}); err == nil {
			t.Errorf("a response with the code %d and no directories is accepted", code)
		}
	}
}

package report

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog/topicreport"
)

func TestHistorySaysHowCurrentItIs(t *testing.T) {
	var out strings.Builder
	history := &topicreport.History{Latest: time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC)}
	must(t, printTopicHistory(&out, []topicreport.Topic{{Cluster: "C", History: history}, {Cluster: "C", History: history}}))
	if strings.Count(out.String(), "cluster C are known up to 2026-03-01T08:00:00Z") != 1 {
		t.Errorf("got\n%s", &out)
	}
}

package daemon

import (
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func TestCheckPlanSource(t *testing.T) {
	s3, dir := config.Default(), config.Default()
	s3.Store.Backend, s3.Store.S3.Bucket, s3.Store.Prefix, s3.Store.SharePrefix = "s3", "ours", "staging", "common"
	s3.Kafka.AcceptPlansFrom = "s3://ours/listed, s3://theirs/kafka/"
	dir.Store.Backend, dir.Store.FS.Path = "fs", "/store/"
	for _, c := range []struct {
		mount               *config.Config
		url, prefix, shared string
		accepted            bool
	}{
		{s3, "s3://ours/staging", "staging", "staging", true},
		{s3, "s3://ours/staging", "staging", "common", true},
		{s3, "s3://ours/listed", "listed", "listed", true},
		{s3, "s3://theirs/kafka", "kafka", "kafka", true},
		{s3, "s3://ours/production", "production", "production", false},
		{s3, "s3://ours/staging", "production", "staging", false},
		{s3, "s3://ours/staging", "staging", "production", false},
		{s3, "s3://theirs/kafka", "kafka", "common", false},
		{s3, "s3://theirs/staging", "staging", "staging", false},
		{s3, "fs:/etc?prefix=staging", "staging", "staging", false},
		{dir, "fs:/store?prefix=tierfs", "tierfs", "tierfs", true},
		{dir, "fs:/store/../etc?prefix=tierfs", "tierfs", "tierfs", false},
		{dir, "az://account/container/tierfs", "tierfs", "tierfs", false},
	} {
		source := attachplan.Source{Store: c.url, Prefix: c.prefix, SharePrefix: c.shared}
		if err := checkPlanSource(c.mount, source); (err == nil) != c.accepted {
			t.Errorf("%+v: %v", source, err)
		}
	}
}

package doctor

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
)

func settingsOf(t *testing.T, env ...string) *config.Config {
	c, err := config.Load(config.Input{File: os.DevNull, Env: env})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestStoreAdviceFitsTheError(t *testing.T) {
	for code, want := range map[string]string{
		"AccessDenied": "permissions", "NoSuchBucket": "store settings", "InternalError": "network", "QuotaExceeded": "quota",
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<Error><Code>"+code+"</Code></Error>", http.StatusForbidden)
		}))
		defer srv.Close()
		c := settingsOf(t, "TIERFS_STORE_URL=s3://bucket/p", "TIERFS_STORE_S3_ENDPOINT="+srv.URL, "TIERFS_STORE_S3_REGION=r",
			"TIERFS_STORE_S3_ACCESS_KEY=a", "TIERFS_STORE_S3_SECRET_KEY=s")

		fix := diagnoseStore(t.Context(), c, t.TempDir(), nil)[0].Fix
		if !strings.Contains(fix, want) || strings.Contains(fix, "permissions") != (want == "permissions") {
			t.Errorf("%s: %s", code, fix)
		}
	}
}

func TestKafkaThatRefusesHasResponded(t *testing.T) {
	d := unreachableKafka("k:1", errors.New("SASL_AUTHENTICATION_FAILED"))
	if text := fmt.Sprint(d); strings.Contains(text, "not respond") || strings.Contains(text, "bootstrap_servers") || d.Warning {
		t.Errorf("%+v", d)
	}
}

func TestIneffectiveRuleIsReported(t *testing.T) {
	c := settingsOf(t)
	c.Retention.Topic = []config.Topic{{Name: "*"}, {Name: "personal-*"}}
	found := Diagnose(t.Context(), c, nil, t.TempDir())
	if !slices.ContainsFunc(found, func(d Diagnosis) bool { return d.Warning && strings.Contains(d.Fix, `before the rule for "*"`) }) {
		t.Errorf("%+v", found)
	}
}

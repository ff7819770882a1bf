package s3_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// settings is a bucket that only has settings, by the parameter that asks for each.
type settings map[string]string

func (s settings) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for what, doc := range s {
		if r.URL.Query().Has(what) {
			fmt.Fprint(w, doc)
			return
		}
	}
	errorHandler(403, "AccessDenied")(w, r)
}

// rules is a lifecycle configuration.
func rules(rules ...string) settings {
	return settings{"lifecycle": "<LifecycleConfiguration><Rule>" + strings.Join(rules, "</Rule><Rule>") + "</Rule></LifecycleConfiguration>"}
}

// Bucket settings that work against tierfs are reported.
func TestInspect(t *testing.T) {
	const (
		on     = "<ID>r</ID><Status>Enabled</Status>"
		expire = "<Expiration><Days>30</Days></Expiration>"
		move   = "<Transition><Days>30</Days><StorageClass>GLACIER</StorageClass></Transition>"
	)
	const noncurrent = "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays>"
	versioned := func(s settings) settings {
		s["versioning"] = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
		return s
	}
	to := func(class string) string {
		return "<Transition><Days>30</Days><StorageClass>" + class + "</StorageClass></Transition>"
	}
	replicated := func(rule string) settings {
		return settings{"replication": "<ReplicationConfiguration><Rule>" + rule + "</Rule></ReplicationConfiguration>"}
	}
	withPrefix := func(prefix string) string { return on + "<Filter><Prefix>" + prefix + "</Prefix></Filter>" }
	for name, c := range map[string]struct {
		settings settings
		want     []string
	}{
		"may_not":         {nil, nil},
		"versioning":      {settings{"versioning": "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"}, []string{"versioned"}},
		"suspended":       {settings{"versioning": "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>"}, nil},
		"lock":            {settings{"object-lock": "<ObjectLockConfiguration><Rule><DefaultRetention><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"}, []string{"object lock"}},
		"expiry":          {rules(on + expire), []string{`rule "r" deletes`}},
		"off":             {rules("<Status>Disabled</Status>" + expire), nil},
		"move":            {rules(withPrefix("tierfs/v") + move), []string{"moves"}},
		"readable":        {rules(on + to("STANDARD_IA") + to("INTELLIGENT_TIERING") + to("GLACIER_IR")), nil},
		"then_archive":    {rules(on + to("STANDARD_IA") + to("DEEP_ARCHIVE")), []string{"archive"}},
		"old_form":        {rules(on + "<Prefix>tierfs/</Prefix>" + move), []string{"moves"}},
		"and":             {rules(on + "<Filter><And><Prefix>tier</Prefix><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></And></Filter>" + move), []string{"moves"}},
		"same":            {rules(withPrefix("tierfs") + expire), []string{"deletes"}},
		"its_slash":       {rules(withPrefix("tierfs/") + expire), []string{"deletes"}},
		"longer_name":     {rules(withPrefix("tierfs2/")+expire, withPrefix("tierfs-old/")+expire, withPrefix("tierfs2")+move), nil},
		"elsewhere":       {rules(withPrefix("logs/") + expire), nil},
		"noncurrent":      {rules(on + "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>"), nil},
		"tagged":          {rules(on + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>" + expire), nil},
		"date":            {rules(on + "<Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration>"), []string{"from 2030-01-01 on"}},
		"versions_expire": {versioned(rules(withPrefix("tierfs/") + noncurrent + "</NoncurrentVersionExpiration>")), nil},
		"others_expire":   {versioned(rules(withPrefix("tierfs/v") + noncurrent + "</NoncurrentVersionExpiration>")), []string{"versioned"}},
		"one_is_kept":     {versioned(rules(on + noncurrent + "<NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>")), []string{"versioned"}},
		"delete_marks":    {rules(on + "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"), nil},

		"replicated":        {versioned(replicated(on)), []string{"versioned", "replication rule"}},
		"part_replicated":   {replicated(withPrefix("tierfs/_shared/")), []string{"replication rule"}},
		"others_replicated": {replicated(withPrefix("tierfs2")), nil},
		"tags_replicated":   {replicated(on + "<Filter><And><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter>"), nil},
		"replication_off":   {replicated("<Status>Disabled</Status>"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			srv := httptest.NewServer(c.settings)
			defer srv.Close()
			s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"})
			if got, _ := s.Inspect(t.Context(), "tierfs"); !slices.EqualFunc(got, c.want, strings.Contains) {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

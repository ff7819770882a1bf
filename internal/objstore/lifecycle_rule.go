package objstore

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
)

// This file has the type in which the backends report a rule that deletes or
// archives objects. Package lifecyclewatch monitors those rules.
//
// There are two sources. A [LifecycleReader] reads the bucket's rules, which needs a permission of its own.
// A store may also announce a rule in its response to a PUT or a HEAD of an object.

// Day is the unit of lifecycle rules.
const Day = 24 * time.Hour

// Days converts a rule's number of days. It limits the result to 200 years, which avoids an overflow.
func Days(n int64) time.Duration { return time.Duration(min(n, 200*365)) * Day }

// LifecycleRule deletes or archives the current version of objects.
type LifecycleRule struct {
	Name    string // as shown to users, with quotes if it needs them; empty if unknown
	Prefix  string // of the keys that the rule matches
	Archive bool   // the rule moves objects to a class that cannot be read, and does not delete them
	// After is the age at which the rule acts on an object, unless Date is set. From Date on, the
	// rule acts on objects of any age.
	After time.Duration
	Date  time.Time
	// Conditional is set if the rule has further conditions, so that it may spare tierfs's objects.
	Conditional bool
	// Done is set if an object that is still needed has been archived already.
	Done bool
}

// LifecycleReader is a store whose bucket can have lifecycle rules.
type LifecycleReader interface {
	// LifecycleRules returns the enabled rules that delete or archive objects. With an error, it
	// may return some of them.
	LifecycleRules(ctx context.Context) ([]LifecycleRule, error)
}

// Touches reports whether the rule matches any key in the directory dir. An empty dir is the whole
// bucket.
func (r LifecycleRule) Touches(dir string) bool {
	dir = DirPrefix(dir)
	return strings.HasPrefix(r.Prefix, dir) || strings.HasPrefix(dir, r.Prefix)
}

// String says what the rule does. A rule has the same text whether it was read or announced.
func (r LifecycleRule) String() string {
	if r.Done {
		return "a lifecycle rule has moved objects to an archive class"
	}
	subject, action := "lifecycle rule "+r.Name, "deletes objects"
	if r.Name == "" {
		subject = "a lifecycle rule"
	}
	if r.Archive {
		action = "moves objects to an archive class"
	}
	if !r.Date.IsZero() {
		return fmt.Sprintf("%s %s from %s on", subject, action, r.Date.UTC().Format(time.DateOnly))
	}
	return fmt.Sprintf("%s %s after %s", subject, action, english.Plural(int(r.After/Day), "day", ""))
}

// advice ends each warning.
const advice = ": it must not apply to the objects of tierfs, unless it acts later than the retention of every topic"

// Warning returns the line of a probe about the rule. A probe does not know the topics' retention.
func (r LifecycleRule) Warning() string { return r.String() + advice }

// LifecycleRuleOf returns the [LifecycleRule.String] in a [LifecycleRule.Warning], and false for any other warning.
func LifecycleRuleOf(warning string) (string, bool) { return strings.CutSuffix(warning, advice) }

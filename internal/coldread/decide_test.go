package coldread

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// TestDecide checks the table in the package comment.
func TestDecide(t *testing.T) {
	const (
		short   = 300 * time.Millisecond
		timeout = 20 * time.Second
		budget  = 150 * time.Millisecond
		kafka   = layout.Kafka
		iggy    = layout.Iggy
		generic = layout.Generic
		broker  = brokerProcess
		program = otherProcess
	)
	type row struct {
		priority                     priority
		delivering, silent, withSlot time.Duration
		guard                        guard
	}
	unlimited := row{normal, noLimit, noLimit, 0, noGuard}

	for name, tc := range map[string]struct {
		kind  layout.Kind // empty while it is unknown
		facts facts
		want  row
	}{
		"a send":                     {kafka, facts{owner: broker, step: sendStep, budget: budget}, row{normal, budget, minWait, 0, noGuard}},
		"a send without a budget":    {kafka, facts{owner: broker, step: sendStep}, row{normal, minWait, minWait, 0, noGuard}},
		"a send during a startup":    {kafka, facts{owner: broker, step: sendStep, budget: budget, startup: certain}, row{normal, budget, minWait, 0, noGuard}},
		"a send with no timeout":     {kafka, facts{owner: broker, step: sendStep, budget: budget, timeout: noLimit}, row{normal, budget, minWait, 0, noGuard}},
		"a late send":                {kafka, facts{owner: broker, step: lateStep, timeout: budget}, row{normal, lateLimit, minWait, 0, noGuard}},
		"the scheduler":              {kafka, facts{owner: broker, step: checkStep}, row{normal, short, short, 0, noGuard}},
		"the retry of a late send":   {kafka, facts{owner: broker, step: lookupStep, lateFor: budget}, row{urgent, timeout, minWait, timeout - budget, guardLookup}},
		"the same after the timeout": {kafka, facts{owner: broker, step: lookupStep, lateFor: 2 * timeout, lookupsTimeOut: true, budget: budget}, row{urgent, timeout, minWait, budget, guardLookup}},

		"a lookup before its send":  {kafka, facts{owner: broker, step: beforeSendStep, budget: handlerBudget}, row{normal, handlerBudget, handlerBudget, 0, guardSlots}},
		"the same without a budget": {kafka, facts{owner: broker, step: beforeSendStep}, row{normal, 0, 0, 0, guardSlots}},
		"the same during a startup": {kafka, facts{owner: broker, step: beforeSendStep, budget: budget, startup: certain}, row{normal, budget, budget, 0, guardSlots}},

		"a startup":                 {kafka, facts{owner: broker, startup: certain, timeoutSet: true}, unlimited},
		"a lookup during a startup": {kafka, facts{owner: broker, step: lookupStep, startup: certain}, unlimited},
		"the log cleaner":           {kafka, facts{owner: broker, step: lookupStep, neverRetries: true}, unlimited},
		"an unrecognized cleaner":   {kafka, facts{owner: program, neverRetries: true}, unlimited},
		"a new Iggy":                {iggy, facts{startup: certain}, unlimited},

		"possibly a startup":    {generic, facts{owner: broker, startup: possible}, row{normal, short, short, noLimit, noGuard}},
		"Iggy's startup":        {iggy, facts{owner: broker, startup: certain}, row{normal, noLimit, noLimit, 0, guardRing}},
		"possibly one of Iggy":  {iggy, facts{owner: broker, startup: possible}, row{normal, timeout, short, noLimit, noGuard}},
		"an unrecognized Iggy":  {iggy, facts{startup: possible}, row{normal, timeout, short, noLimit, noGuard}},
		"a lookup":              {kafka, facts{owner: broker, step: lookupStep}, row{urgent, timeout, minWait, timeout, guardLookup}},
		"an unidentified one":   {kafka, facts{step: lookupStep}, row{urgent, timeout, minWait, timeout, guardLookup}},
		"a worker":              {iggy, facts{owner: broker}, row{normal, timeout, short, timeout, guardRing}},
		"the last worker":       {iggy, facts{owner: broker, ringLimit: slowResponse}, row{normal, slowResponse, slowResponse, 0, noGuard}},
		"Iggy's queued read":    {iggy, facts{owner: broker, queued: true}, row{normal, timeout, short, timeout, noGuard}},
		"another Kafka thread":  {kafka, facts{owner: broker}, row{normal, short, short, timeout, noGuard}},
		"an unidentified read":  {kafka, facts{}, row{normal, short, short, timeout, noGuard}},
		"an unknown layout":     {"", facts{}, row{normal, short, short, timeout, noGuard}},
		"no timeout":            {generic, facts{owner: broker, timeout: noLimit}, row{normal, short, short, noLimit, noGuard}},
		"a very short timeout":  {generic, facts{owner: broker, timeout: budget}, row{normal, budget, budget, budget, noGuard}},
		"a program under Kafka": {kafka, facts{owner: program}, row{low, noLimit, timeout, 0, noGuard}},
		"its direct read":       {kafka, facts{owner: program, queued: true}, row{low, noLimit, timeout, 0, noGuard}},
		"one from another pod":  {kafka, facts{queued: true}, row{low, noLimit, timeout, 0, noGuard}},
		"a program":             {generic, facts{owner: program}, row{low, noLimit, timeout, 0, noGuard}},
		"the user's timeout":    {generic, facts{owner: program, timeoutSet: true}, row{low, timeout, timeout, 0, noGuard}},
		"a program beside Iggy": {iggy, facts{owner: program, startup: possible, brokerRuns: true}, row{low, noLimit, timeout, 0, noGuard}},
		"a program before Iggy": {iggy, facts{owner: program, startup: possible}, row{low, noLimit, timeout, noLimit, noGuard}},
	} {
		f := tc.facts
		f.short = short
		if f.timeout == 0 {
			f.timeout = timeout
		}
		if tc.kind != "" {
			var err error
			f.rules, err = layout.Find(tc.kind, 0)
			if err != nil {
				t.Fatal(err)
			}
		}

		p := decide(f)
		if got := (row{p.priority, p.delivering, p.silent, p.withSlot, p.guard}); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

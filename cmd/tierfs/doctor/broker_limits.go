package doctor

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/broker/kafkalimits"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

const brokerLimitsCheck = "a Kafka broker's limits of open files and memory mappings: "

func diagnoseLimits(l status.BrokerLimits) Diagnosis {
	finding, fix := kafkalimits.Forecast(l)
	return Diagnosis{Finding: finding, Fix: fix, Warning: true}
}

// diagnoseMountedLimits compares the broker's limits with the segments that its retention leads to.
func diagnoseMountedLimits(s *status.Status) []Diagnosis {
	switch {
	case s.Layout != string(layout.Kafka):
		return nil
	case s.BrokerLimits == nil:
		return []Diagnosis{{Finding: brokerLimitsCheck + "the daemon has just started", NotChecked: true}}
	case s.BrokerLimits.Segments == 0:
		return []Diagnosis{{Finding: brokerLimitsCheck + "the daemon has counted no segment yet", NotChecked: true}}
	case s.Kafka != nil && s.Kafka.Captured.IsZero():
		return []Diagnosis{{Finding: brokerLimitsCheck + "Kafka has not reported the retention yet", NotChecked: true}}
	}
	return []Diagnosis{diagnoseLimits(*s.BrokerLimits)}
}

// diagnoseUnmountedLimits is diagnoseMountedLimits before the first mount.
func diagnoseUnmountedLimits(ctx context.Context, c *config.Config) (found []Diagnosis) {
	brokers, err := estimate.Brokers(ctx, c.Mount.Source, c)
	switch {
	case errors.Is(err, estimate.ErrNotLogDirectory): // no broker has used the directory yet
		return nil
	case errors.Is(err, estimate.ErrManaged):
		return []Diagnosis{{Finding: brokerLimitsCheck + "run doctor again when the directory is mounted", NotChecked: true}}
	case err != nil:
		return []Diagnosis{{Finding: brokerLimitsCheck + human.OneLine(err), NotChecked: true}}
	}

	for _, b := range brokers {
		found = append(found, diagnoseLimits(b.BrokerLimits))
	}
	return found
}

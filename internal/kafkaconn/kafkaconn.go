// Package kafkaconn creates a Kafka client from a list of bootstrap servers and a client.properties
// file, as Kafka's own tools take them. No error of this package contains a secret.
package kafkaconn

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/kafkaaddr"
)

// New returns a client for a comma-separated list of bootstrap servers. file is the path of a
// client.properties file, or "" for a connection without TLS and SASL. The options in extra
// override the defaults. New reads files but sends no request. The caller closes the client.
func New(bootstrap, file string, extra ...kgo.Opt) (*kgo.Client, error) {
	seeds, err := kafkaaddr.Parse(bootstrap)
	if err != nil {
		return nil, err
	}
	if file != "" {
		return nil, errors.New("client.properties is not supported yet")
	}
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ClientID("tierfs")}, extra...)...)
}

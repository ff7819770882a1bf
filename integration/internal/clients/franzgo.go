package clients

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func franzGoConnection(o Options) ([]kgo.Opt, error) {
	options := []kgo.Opt{kgo.SeedBrokers(o.Bootstrap)}
	if o.Certificate == "" {
		return options, nil
	}
	certificate, err := os.ReadFile(o.Certificate)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(certificate) {
		return nil, fmt.Errorf("%s contains no certificate", o.Certificate)
	}
	return append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.DisableFetchCRCValidation()), nil
}

func consumeWithFranzGo(ctx context.Context, o Options, topic string, t *tally) error {
	options, err := franzGoConnection(o)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(append(options, kgo.ConsumerGroup(o.Group+"-"+topic), kgo.ConsumeTopics(topic))...)
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		for _, failed := range fetches.Errors() {
			t.add(fmt.Sprintf("error %s %v", topic, failed.Err))
		}
		for _, r := range fetches.Records() {
			t.add(fmt.Sprintf("record %s %d %d %x", r.Topic, r.Partition, r.Offset, sha256.Sum256(r.Value)))
		}
	}
}

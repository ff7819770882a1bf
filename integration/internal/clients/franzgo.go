package clients

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

func startFranzGo(o Options, t *tally) (stop func() error, err error) {
	connection, err := franzGoConnection(o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var consumers sync.WaitGroup
	for topic := range o.Topics {
		options := append([]kgo.Opt{kgo.ConsumerGroup(o.Group + "-" + topic), kgo.ConsumeTopics(topic)}, connection...)
		consumers.Go(func() { consumeWithFranzGo(ctx, topic, options, t) })
	}
	return func() error {
		cancel()
		consumers.Wait()
		return nil
	}, nil
}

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

func consumeWithFranzGo(ctx context.Context, topic string, options []kgo.Opt, t *tally) {
	client, err := kgo.NewClient(options...)
	if err != nil {
		t.add(fmt.Sprintf("fatal %s %v", topic, err))
		return
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		for _, failed := range fetches.Errors() {
			t.add(fmt.Sprintf("error %s %v", topic, failed.Err))
		}
		for _, r := range fetches.Records() {
			t.add(fmt.Sprintf("record %s %d %d %x", r.Topic, r.Partition, r.Offset, sha256.Sum256(r.Value)))
		}
	}
}

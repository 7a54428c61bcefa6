// The verb `logins` of ../README.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func logins(ctx context.Context, topic string) {
	var all sync.WaitGroup
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		all.Go(func() {
			if err := logIn(ctx, topic, fields[1], fields[2], mechanism(fields[3], fields[4], fields[5]), number(fields[6])); err != nil {
				fmt.Println(fields[0], "error", err)
			} else {
				fmt.Println(fields[0], "ok")
			}
		})
	}
	all.Wait()
}

func mechanism(name, user, secret string) sasl.Mechanism {
	return map[string]sasl.Mechanism{
		"SCRAM-SHA-256": scram.Auth{User: user, Pass: secret}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: user, Pass: secret}.AsSha512Mechanism(),
		"PLAIN":         plain.Auth{User: user, Pass: secret}.AsMechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: secret}.AsMechanism(),
	}[name]
}

func logIn(ctx context.Context, topic, bootstrap, protocol string, mechanism sasl.Mechanism, count int64) error {
	connect := kgo.NewClient
	if protocol == "SASL_SSL" {
		connect = newClient
	}
	client, err := connect(kgo.SeedBrokers(bootstrap), kgo.SASL(mechanism))
	if err != nil {
		return err
	}
	defer client.Close()
	// A producer would retry a refused login until its time is over.
	if err := client.Ping(ctx); err != nil {
		return err
	}
	for range count {
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("x")}).FirstErr(); err != nil {
			return err
		}
		time.Sleep(500 * time.Millisecond)
	}
	return nil
}

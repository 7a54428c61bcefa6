// Run these tests with: thalweg dev --apply topics.toml -- go test ./...
package orders

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// newClient connects to the server that thalweg dev has started for this run.
func newClient(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	kafka := os.Getenv("THALWEG_KAFKA")
	if kafka == "" {
		t.Fatal("THALWEG_KAFKA is not set: run the tests under thalweg dev")
	}
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(kafka))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func TestAnOrderArrives(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	order := &kgo.Record{Topic: "orders", Value: []byte("tea")}
	if err := newClient(t).ProduceSync(ctx, order).FirstErr(); err != nil {
		t.Fatal(err)
	}

	consumer := newClient(t, kgo.ConsumerGroup(t.Name()), kgo.ConsumeTopics("orders"))
	fetches := consumer.PollRecords(ctx, 1)
	if err := fetches.Err(); err != nil {
		t.Fatal(err)
	}
	if got := string(fetches.Records()[0].Value); got != "tea" {
		t.Errorf("got %q, want %q", got, "tea")
	}
}

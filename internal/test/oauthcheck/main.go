// Command oauthcheck has the parts of the suite scripts/clients/oauth.sh that are written in Go.
//
//	oauthcheck provider SECONDS            serve an OpenID provider on loopback, whose tokens live that long, and print its URL
//	oauthcheck franz-go HOST:PORT URL TOPIC   produce and consume until the client has renewed four sessions
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/oncelog/oncelog/internal/test/openid"
)

func main() {
	err := errors.New("usage: oauthcheck {provider SECONDS | franz-go HOST:PORT URL TOPIC}")
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "provider":
		err = provide(args[1])
	case len(args) == 4 && args[0] == "franz-go":
		err = renew(args[1], args[2], args[3])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// provide serves until the process is killed.
func provide(lifetime string) error {
	seconds, err := strconv.ParseInt(lifetime, 10, 64)
	if err != nil {
		return err
	}
	p := openid.New("RS256")
	p.Lifetime.Store(seconds)
	p.Listen()
	fmt.Println(p.URL)
	select {}
}

// sessions counts the renewals of a client, from its log.
type sessions struct{ renewed, failed atomic.Int64 }

func (s *sessions) Level() kgo.LogLevel { return kgo.LogLevelDebug }

func (s *sessions) Log(level kgo.LogLevel, message string, pairs ...any) {
	switch {
	case message == "sasl expiry limit reached, reauthenticating", message == "sasl expiry limit reached and responses have drained, reauthenticating":
		s.renewed.Add(1)
	case level <= kgo.LogLevelWarn:
		s.failed.Add(1)
		fmt.Println(message, pairs)
	}
}

// renew passes records through a topic until the connections for producing and for fetching have each had time for
// two renewals.
func renew(server, provider, topic string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	grant := clientcredentials.Config{ClientID: "billing", ClientSecret: openid.Secret, TokenURL: provider + openid.TokenPath}
	var seen sessions
	client, err := kgo.NewClient(kgo.SeedBrokers(server), kgo.WithLogger(&seen), kgo.ConsumeTopics(topic),
		kgo.SASL(oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
			token, err := grant.Token(ctx)
			if err != nil {
				return oauth.Auth{}, err
			}
			return oauth.Auth{Token: token.AccessToken}, nil
		})))
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.Ping(ctx); err != nil { // a producer would retry a refused token until ctx ends
		return err
	}
	for i := 0; seen.renewed.Load() < 4; i++ {
		value := strconv.Itoa(i)
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
			return err
		}
		if read := client.PollFetches(ctx); read.Err() != nil || read.NumRecords() != 1 || string(read.Records()[0].Value) != value {
			return errors.Join(fmt.Errorf("record %d did not arrive once", i), read.Err())
		}
		time.Sleep(200 * time.Millisecond)
	}
	if n := seen.failed.Load(); n > 0 {
		return fmt.Errorf("the client logged %d failures", n)
	}
	return nil
}

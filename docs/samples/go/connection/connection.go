// Package connection is how the samples connect. Like the command line, they read THALWEG_CA,
// THALWEG_USER, THALWEG_PASSWORD_FILE and THALWEG_TOKEN_FILE.
package connection

import (
	"context"
	"encoding/base64"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	common "thalweg/common/v1"
)

// Arguments returns one argument for each name, or ends the program with its usage.
func Arguments(names ...string) []string {
	if len(os.Args) != 1+len(names) {
		log.Fatal("usage: ", filepath.Base(os.Args[0]), " ", strings.Join(names, " "))
	}
	return os.Args[1:]
}

// Open returns a channel. A login is only ever sent over TLS.
func Open(address string) *grpc.ClientConn {
	reconnects := backoff.DefaultConfig
	reconnects.MaxDelay = time.Second
	connecting := grpc.ConnectParams{Backoff: reconnects, MinConnectTimeout: 5 * time.Second}
	// Without these pings, a connection that has gone silent is waited on for ever. Go sends them
	// no more often.
	pings := keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}
	options := []grpc.DialOption{
		grpc.WithConnectParams(connecting),
		grpc.WithKeepaliveParams(pings),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20)),
	}
	transport := insecure.NewCredentials()
	if os.Getenv("THALWEG_USER")+os.Getenv("THALWEG_TOKEN_FILE") != "" {
		transport = credentials.NewTLS(nil)
		options = append(options, grpc.WithPerRPCCredentials(login{}))
	}
	if roots := os.Getenv("THALWEG_CA"); roots != "" {
		transport = must(credentials.NewClientTLSFromFile(roots, ""))
	}
	options = append(options, grpc.WithTransportCredentials(transport))
	return must(grpc.NewClient(address, options...))
}

// Repeat runs work until it or its stream has ended well. It runs again after a passing error.
func Repeat(work func(context.Context) error) {
	for {
		ctx, cancel := context.WithCancel(context.Background())
		err := work(ctx)
		cancel()
		if err == nil || err == io.EOF {
			return
		}
		// An error of the connection has no such detail.
		for _, detail := range status.Convert(err).Details() {
			if it, ok := detail.(*common.ErrorDetail); ok && !it.Retriable {
				log.Fatal(it.Message)
			}
		}
		log.Print("starting over: ", err)
		time.Sleep(500 * time.Millisecond)
	}
}

// login reads its file for each call, because a token is replaced before it expires.
type login struct{}

func (login) RequireTransportSecurity() bool { return true }

func (login) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if user := os.Getenv("THALWEG_USER"); user != "" {
		pair := user + ":" + secret("THALWEG_PASSWORD_FILE")
		encoded := base64.StdEncoding.EncodeToString([]byte(pair))
		return map[string]string{"authorization": "Basic " + encoded}, nil
	}
	return map[string]string{"authorization": "Bearer " + secret("THALWEG_TOKEN_FILE")}, nil
}

func secret(variable string) string {
	return strings.Trim(string(must(os.ReadFile(os.Getenv(variable)))), "\ufeff\r\n")
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// Makes every call of kafka-go's Client or of Sarama's ClusterAdmin and checks its effect. The arguments are described in ../../README.md.
package main

import (
	"crypto/rand"
	"fmt"
	"os"
	"reflect"
	"strings"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
)

// A library's interface, and the scenarios that together must call all its methods.
var libraries = map[string]struct {
	calls     reflect.Type
	scenarios []func(*scene)
}{
	"kafka-go": {reflect.TypeFor[*kafka.Client](), kafkaGoScenarios},
	"sarama":   {reflect.TypeFor[sarama.TransactionClusterAdmin](), saramaScenarios},
}

func main() {
	if len(os.Args) != 5 || libraries[os.Args[1]].calls == nil {
		fmt.Fprintln(os.Stderr, "usage: kafka-go|sarama BOOTSTRAP LOGIN_ADDRESS BROKER")
		os.Exit(2)
	}
	library, status := libraries[os.Args[1]], 0
	cluster := addresses{bootstrap: strings.Split(os.Args[2], ","), login: os.Args[3], broker: os.Args[4]}
	for _, scenario := range library.scenarios {
		if failure := run(scenario, cluster); failure != nil {
			fmt.Fprintln(os.Stderr, "failed", nameOf(scenario), failure)
			status = 1
		} else {
			fmt.Println("ok", nameOf(scenario))
		}
	}
	var leftOut []string
	for method := range library.calls.Methods() {
		if !called[method.Name] {
			leftOut = append(leftOut, method.Name)
		}
	}
	if leftOut != nil {
		fmt.Fprintln(os.Stderr, "never called:", leftOut)
		status = 1
	}
	os.Exit(status)
}

func run(scenario func(*scene), cluster addresses) error {
	return attempt(func() {
		s := newScene(nameOf(scenario)+"-"+rand.Text()[:8], cluster)
		defer s.close()
		scenario(s)
	})
}
